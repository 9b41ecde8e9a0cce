/** Command-line parsing and help text. */

import { existsSync } from 'node:fs'
import { relative, sep } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'
import type { FileSystemModel } from 'holdfast/internal/disk'
import { loaderFlags } from '../core/loader-flags.ts'
import { optionWords, quoteWord } from '../core/terminal.ts'
import type { RecorderName } from '../recording/target.ts'

/** Invalid command-line usage. Results in exit code 2. */
export class CommandLineError extends Error {}

export const exitCodes = { passed: 0, failed: 1, incomplete: 3 } as const

/** The signals that interrupt a run. */
export const stopSignals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

export const help = `Usage: holdfast-conformance [ADAPTER] [options]
       holdfast-conformance --workload COMMAND --check COMMAND [options]

Injects crashes and disk faults into a store and checks the recovered data. ADAPTER is a module whose
default export is defineAdapter({ ... }). Without it, Holdfast's own stores are tested.

  --command COMMAND   test a line protocol program instead of ADAPTER, such as 'python3 store.py'
  --fault MODE        run only this fault mode (repeatable): power-loss, io-errors, corruption or in-process
  --skip MODE         leave out this fault mode (repeatable)
  --kind KIND         test only this storage kind (repeatable)
  --all-combinations  without a store: add Raft and Paxos storage on every backend, and I/O errors in LMDB
  --filesystem MODEL  what a power failure can leave: posix (default) or ext4
  --recorder NAME     what records the store's calls: node or strace (default: node, if it sees them all)
  --effort N          multiply the amount of work, such as 0.2 or 10 (default: 1; 0.05 for Holdfast's stores)
  --timeout SECONDS   time limit for one call (default: 30)
  --jobs N            run at most N histories or recoveries at once (default: one more than the cores)
  --seed N            seed for generating histories (default: random, printed in the summary)
  --bail              stop at the first new finding
  --replay TOKEN      reproduce a failure from the token in its report
  --known FILE        tolerate the causes in this baseline, and use its seed and other settings by default
  --update-known      create that file or add the new findings to it, and repeat until a run passes
  --prune-known       remove from that file what did not occur in a run that passes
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
/** A second one of these looks like an addition, so it must not replace the first. */
const unrepeatableOptions = [
  'command',
  'workload',
  'check',
  'setup',
  'replay',
  'known',
  'filesystem',
  'recorder',
]

/** Each writes the file of `--known`, from a whole run. Pruning also needs the run that the file records. */
const excludedOptions = {
  'update-known': ['prune-known', 'replay', 'bail', 'kind'],
  'prune-known': ['replay', 'bail', 'kind', 'seed', 'effort', 'filesystem', 'recorder', 'fault', 'skip'],
}

/** What decides the findings of a run. The file of `--known` records it. */
export interface RunSettings {
  readonly seed?: number | undefined
  readonly effort?: number | undefined
  readonly filesystem?: FileSystemModel | undefined
  readonly recorder?: RecorderName | undefined
  readonly faults?: readonly string[] | undefined
}

export type Options = ReturnType<typeof applySettings>

/** Takes the options that were not given from `recorded`, or else from the defaults. */
export function applySettings(given: ReturnType<typeof parseOptions>, recorded: RunSettings) {
  return {
    ...given,
    seed: given.seed ?? recorded.seed ?? Math.floor(Math.random() * 2 ** 32),
    effort: given.effort ?? recorded.effort ?? (given.isBuiltIn ? 0.05 : 1),
    filesystem: given.filesystem ?? recorded.filesystem,
    // An unmodified program has only one recorder, and its replay command must not name that.
    recorder: given.workload === undefined ? (given.recorder ?? recorded.recorder) : undefined,
    recordedFaults: recorded.faults,
  }
}

/** @throws {CommandLineError} If the arguments are invalid. */
export function parseOptions(args: readonly string[]) {
  const { values, positionals, tokens } = parse(args)
  for (const name of unrepeatableOptions) {
    const count = tokens.filter((token) => token.kind === 'option' && token.name === name).length
    if (count > 1)
      throw new CommandLineError(
        `Expected at most one --${name}, got ${count}. Combine them into one, or run the tests once for each`,
      )
  }
  if (positionals.length > 1)
    throw new CommandLineError(`Expected at most one adapter, got ${positionals.join(' and ')}`)
  const stores = [positionals[0], values.command, values.workload].filter((value) => value !== undefined)
  if (stores.length > 1)
    throw new CommandLineError('Specify only one of an adapter, --command and --workload')
  const isBuiltIn = stores.length === 0
  if (isBuiltIn && values.replay !== undefined)
    throw new CommandLineError('--replay requires a store. Copy the complete command from the report')
  if (!isBuiltIn && values['all-combinations'])
    throw new CommandLineError("--all-combinations applies only to Holdfast's own stores. Leave it out")
  const isProgram = values.workload !== undefined
  if (isProgram && values.check === undefined) throw new CommandLineError('--workload requires --check')
  for (const name of isProgram ? ['fault', 'skip', 'kind', 'recorder'] : programOptions)
    if (name in values)
      throw new CommandLineError(`--${name} ${isProgram ? 'excludes' : 'requires'} --workload`)
  const isGiven = (name: string) => tokens.some((token) => token.kind === 'option' && token.name === name)
  for (const [name, excluded] of Object.entries(excludedOptions).filter(([name]) => isGiven(name))) {
    if (isBuiltIn || values.known === undefined)
      throw new CommandLineError(`--${name} requires a store and --known FILE`)
    const other = excluded.find(isGiven)
    if (other !== undefined) throw new CommandLineError(`--${name} excludes --${other}. Leave that out`)
  }
  return {
    ...values,
    adapter: positionals[0],
    isBuiltIn,
    filesystem: parseFileSystem('--filesystem', values.filesystem),
    recorder: parseRecorder('--recorder', values.recorder),
    effort: parsePositive('--effort', values.effort),
    timeout: parsePositive('--timeout', values.timeout),
    jobs: parseJobs(values.jobs),
    seed: parseSeed('--seed', values.seed),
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
      tokens: true,
      options: {
        command: text,
        fault: texts,
        skip: texts,
        kind: texts,
        'all-combinations': flag,
        filesystem: text,
        recorder: text,
        effort: text,
        timeout: text,
        jobs: text,
        seed: text,
        bail: flag,
        replay: text,
        known: text,
        'update-known': flag,
        'prune-known': flag,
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

export function parseSeed(name: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  if (/^\d+$/.test(text) && Number.isSafeInteger(Number(text))) return Number(text)
  throw new CommandLineError(`Invalid ${name} "${text}": expected a non-negative integer`)
}

export function parsePositive(name: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  if (Number.isFinite(Number(text)) && Number(text) > 0) return Number(text)
  throw new CommandLineError(`Invalid ${name} "${text}": expected a positive number`)
}

function parseJobs(text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  if (/^\d+$/.test(text) && Number(text) > 0) return Number(text)
  throw new CommandLineError(`Invalid --jobs "${text}": expected a positive integer`)
}

export function parseFileSystem(name: string, text: string | undefined): FileSystemModel | undefined {
  if (text === undefined || text === 'posix' || text === 'ext4') return text
  throw new CommandLineError(`Invalid ${name} "${text}": expected posix or ext4`)
}

export function parseRecorder(name: string, text: string | undefined): RecorderName | undefined {
  if (text === undefined || text === 'node' || text === 'strace') return text
  throw new CommandLineError(`Invalid ${name} "${text}": expected node or strace`)
}

/** The options that select a store, and say how it is run. */
export type StoreOptions = { readonly [K in keyof Options]?: Options[K] | undefined }

function formatCommand(options: StoreOptions, more: readonly string[], isForWindows: boolean): string {
  const names = ['command', 'workload', ...programOptions, 'filesystem', 'recorder', 'timeout'] as const
  const flags = names.flatMap((name) =>
    [options[name] ?? []].flat().flatMap((value) => optionWords(name, `${value}`)),
  )
  // Without --no-install, npx would fetch and run the unrelated package of that name.
  const words = ['--no-install', 'holdfast-conformance', options.adapter ?? [], flags, more].flat()
  const loaders = loaderFlags.map((flag) => (/[\s"]/.test(flag) ? JSON.stringify(flag) : flag))
  const nodeOptions = options.adapter && [process.env['NODE_OPTIONS'], ...loaders].join(' ').trim()
  if (isForWindows) {
    // The shells of Windows have no common way to set a variable.
    const npxOptions = nodeOptions ? [`--node-options=${nodeOptions}`] : []
    return ['npx', ...npxOptions, ...words].map(quoteForWindows).join(' ')
  }
  const prefix = nodeOptions ? `NODE_OPTIONS=${quoteWord(nodeOptions)} ` : ''
  return prefix + ['npx', ...words].map(quoteWord).join(' ')
}

/** Only double quotes work in all of cmd, PowerShell and Git Bash. */
const quoteForWindows = (word: string): string =>
  /^[\w./:-]+$/.test(word) ? word : `"${word.replaceAll('"', '""')}"`

export const formatReplayCommand = (options: StoreOptions, token: string): string =>
  formatCommand(options, ['--replay', token], process.platform === 'win32')

/** The container gets a `node_modules` of its own, because native addons must be built for Linux. */
export function formatContainerCommand(options: StoreOptions): string {
  const adapter = options.adapter && toProjectPath(options.adapter)
  const recorder = options.workload ? undefined : 'strace'
  const tests = formatCommand({ ...options, adapter, recorder }, [], false)
  const script = `apt-get update && apt-get install -y strace && npm install && ${tests}`
  const image = `node:${Number.parseInt(process.versions.node, 10)}`
  const flags = '--rm --cap-add SYS_PTRACE --shm-size 1g -v .:/project -v /project/node_modules -w /project'
  // An interactive shell expands `!` even between double quotes.
  const quoted = script.replaceAll(/["$`\\]/g, '\\$&').replaceAll('!', `"'!'"`)
  return `docker run ${flags} ${image} sh -c "${quoted}"`
}

/** Makes the path or URL of an adapter relative to the working directory, which is what a container mounts. */
function toProjectPath(adapter: string): string {
  const url = new URL(toModuleUrl(adapter))
  if (url.protocol !== 'file:') return adapter
  return `./${relative('.', fileURLToPath(url)).replaceAll(sep, '/')}${url.search}`
}

/** An adapter that is not a file may be a URL, or have a query. */
export const toModuleUrl = (adapter: string): string =>
  (existsSync(adapter) ? pathToFileURL(adapter) : new URL(adapter, pathToFileURL(`${process.cwd()}/`))).href
