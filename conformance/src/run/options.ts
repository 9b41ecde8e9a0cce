/** Command-line parsing and help text. */
import { parseArgs } from 'node:util'

/** Invalid command-line usage. Results in exit code 2. */
export class CommandLineError extends Error {}

export const help = `Usage: holdfast-conformance [ADAPTER] [options]
       holdfast-conformance list

Injects crashes and disk faults into a store and checks the recovered data. ADAPTER is a module whose
default export is defineAdapter({ ... }). Without it, Holdfast's own stores are tested.
"list" prints the named cases and their rules.

  --command COMMAND   test a line protocol program instead of ADAPTER, such as 'python3 store.py'
  --fault MODE        run only this fault mode (repeatable):
                      FAULT_MODES
  --kind KIND         test only this storage kind (repeatable)
  --seconds N         total time budget, excluding shrinking (default: 45)
  --seed N            seed for generating histories (default: random, printed in the summary)
  --replay TOKEN      reproduce a failure from the token in its report
  --known FILE        JSON file of known failures, such as { "kill log": "reason or link" }
  --junit FILE        write a JUnit XML report
  --json FILE         write a JSON report
  --html FILE         write an HTML report

Exit codes: 0 passed, 1 failed, 2 usage error, 3 the requested tests could not run.
`

export type Options = ReturnType<typeof parseOptions>

/** @throws {CommandLineError} If the arguments are invalid. */
export function parseOptions(args: readonly string[]) {
  const { values, positionals } = parse(args)
  if (positionals.length > 1)
    throw new CommandLineError(`Expected at most one adapter, got ${positionals.join(' and ')}`)
  if (positionals.length > 0 && values.command !== undefined)
    throw new CommandLineError('Specify either an adapter or --command, not both')
  return {
    ...values,
    adapter: positionals[0],
    seconds: parseIntegerOption('seconds', values.seconds, 45),
    seed: parseIntegerOption('seed', values.seed, Math.floor(Math.random() * 2 ** 32)),
  }
}

function parse(args: readonly string[]) {
  const text = { type: 'string' } as const
  try {
    return parseArgs({
      args: [...args],
      allowPositionals: true,
      options: {
        ...{ command: text, seconds: text, seed: text, replay: text, known: text },
        ...{ junit: text, json: text, html: text },
        fault: { type: 'string', multiple: true },
        kind: { type: 'string', multiple: true },
        help: { type: 'boolean', default: false },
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
