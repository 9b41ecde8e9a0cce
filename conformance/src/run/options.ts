/** Command-line parsing and help text. */
import { parseArgs } from 'node:util'
import type { FileSystemModel } from 'holdfast/internal/disk'
import { loaderFlags } from '../core/loader-flags.ts'
import { quoteWord } from '../core/processes.ts'

/** Invalid command-line usage. Results in exit code 2. */
export class CommandLineError extends Error {}

export const help = `Usage: holdfast-conformance [ADAPTER] [options]
       holdfast-conformance --workload COMMAND --check COMMAND [options]

Injects crashes and disk faults into a store and checks the recovered data. ADAPTER is a module whose
default export is defineAdapter({ ... }). Without it, Holdfast's own stores are tested.

  --command COMMAND   test a line protocol program instead of ADAPTER, such as 'python3 store.py'
  --fault MODE        run only this fault mode (repeatable): power-loss, io-errors, corruption or in-process
  --skip MODE         leave out this fault mode (repeatable)
  --kind KIND         test only this storage kind (repeatable)
  --filesystem MODEL  what a power failure can leave: posix (default) or ext4
  --effort N          multiply the amount of work, such as 0.2 or 10 (default: 1; 0.05 for Holdfast's stores)
  --timeout SECONDS   time limit for one call (default: 30)
  --seed N            seed for generating histories (default: random, printed in the summary)
  --bail              stop at the first new finding
  --replay TOKEN      reproduce a failure from the token in its report
  --known FILE        JSON file of findings to tolerate, such as { "1a2b3c4d": "link", "/bad header/": "link" }
  --keep DIRECTORY    keep the files of each finding
  --junit FILE        write a JUnit XML report
  --json FILE         write a JSON report
  --html FILE         write an HTML report, with a timeline of each finding
  --version           print the version

To test an unmodified program, give shell commands. They run in the data directory:

  --workload COMMAND  writes data, and prints each acknowledgement
  --check COMMAND     exits with 0 if a crash state is valid; reads the output so far from standard input
  --setup COMMAND     prepares the directory, without crashes
  --data DIRECTORY    a further data directory, absolute and empty or missing (repeatable)
  --volatile NAME     a file name or an outside path that need not survive (repeatable)

Exit codes: 0 passed, 1 new findings, 2 invalid usage or adapter, 3 a test could not do its work,
or durability was not tested.
`

const programOptions = ['check', 'setup', 'data', 'volatile'] as const

export type Options = ReturnType<typeof parseOptions>

/** @throws {CommandLineError} If the arguments are invalid. */
export function parseOptions(args: readonly string[]) {
  const { values, positionals } = parse(args)
  if (positionals.length > 1)
    throw new CommandLineError(`Expected at most one adapter, got ${positionals.join(' and ')}`)
  const stores = [positionals[0], values.command, values.workload].filter((value) => value !== undefined)
  if (stores.length > 1)
    throw new CommandLineError('Specify only one of an adapter, --command and --workload')
  const isBuiltIn = stores.length === 0
  if (isBuiltIn && values.replay !== undefined)
    throw new CommandLineError('--replay requires a store. Copy the complete command from the report')
  const isProgram = values.workload !== undefined
  if (isProgram && values.check === undefined) throw new CommandLineError('--workload requires --check')
  for (const name of isProgram ? ['fault', 'skip', 'kind'] : programOptions)
    if (name in values)
      throw new CommandLineError(`--${name} ${isProgram ? 'excludes' : 'requires'} --workload`)
  return {
    ...values,
    adapter: positionals[0],
    isBuiltIn,
    filesystem: parseFileSystem('--filesystem', values.filesystem),
    effort: parsePositive('--effort', values.effort) ?? (isBuiltIn ? 0.05 : 1),
    timeout: parsePositive('--timeout', values.timeout),
    seed: parseIntegerOption('seed', values.seed, Math.floor(Math.random() * 2 ** 32)),
  }
}

function parse(args: readonly string[]) {
  const text = { type: 'string' } as const
  const texts = { type: 'string', multiple: true } as const
  const flag = { type: 'boolean', default: false } as const
  try {
    return parseArgs({
      args: [...args],
      allowPositionals: true,
      options: {
        command: text,
        fault: texts,
        skip: texts,
        kind: texts,
        filesystem: text,
        effort: text,
        timeout: text,
        seed: text,
        bail: flag,
        replay: text,
        known: text,
        keep: text,
        junit: text,
        json: text,
        html: text,
        version: flag,
        help: flag,
        workload: text,
        check: text,
        setup: text,
        data: texts,
        volatile: texts,
      },
    })
  } catch (error) {
    throw new CommandLineError((error as Error).message)
  }
}

function parseIntegerOption(name: string, text: string | undefined, fallback: number): number {
  const number = Number(text ?? fallback)
  if (Number.isSafeInteger(number) && number >= 0) return number
  throw new CommandLineError(`Invalid --${name} "${text}": expected a non-negative integer`)
}

export function parsePositive(name: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  if (Number.isFinite(Number(text)) && Number(text) > 0) return Number(text)
  throw new CommandLineError(`Invalid ${name} "${text}": expected a positive number`)
}

export function parseFileSystem(name: string, text: string | undefined): FileSystemModel | undefined {
  if (text === undefined || text === 'posix' || text === 'ext4') return text
  throw new CommandLineError(`Invalid ${name} "${text}": expected posix or ext4`)
}

export function formatReplayCommand(
  options: { readonly [K in keyof Options]?: Options[K] | undefined },
  token: string,
): string {
  const flags = (['command', 'workload', ...programOptions, 'filesystem', 'timeout'] as const).flatMap(
    (name) => [options[name] ?? []].flat().flatMap((value) => [`--${name}`, `${value}`]),
  )
  const words = ['npx', 'holdfast-conformance', options.adapter ?? [], flags, '--replay', token].flat()
  const loaders = loaderFlags.map((flag) => (/[\s"]/.test(flag) ? JSON.stringify(flag) : flag))
  const nodeOptions = [process.env['NODE_OPTIONS'], ...loaders].join(' ').trim()
  const prefix = options.adapter && nodeOptions ? `NODE_OPTIONS=${quoteWord(nodeOptions)} ` : ''
  return prefix + words.map(quoteWord).join(' ')
}
