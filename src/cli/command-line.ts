/** Parses and runs a command line. Results go to standard output and errors to standard error. */
import { inspect } from 'node:util'
import { Command, CommanderError, InvalidOptionArgumentError } from 'commander'
import { checkOptions, messageOf } from '../base/index.ts'
import { explainDeniedAccess } from './denied-access.ts'
import { type ExitCode, exitCodeForError, exitCodes } from './exit-codes.ts'
import type { ToolExtension } from './extension.ts'
import { setProgramName, writeError, writeLines } from './output.ts'

/** A command of a program, beside `inspect`, `verify` and `dump`. */
export interface ToolCommand {
  /** The name and the arguments, such as `backup <dir> <file>`. */
  readonly usage: string
  readonly description: string
  /** The description of each option, by its syntax, such as `--timeout <seconds>`. */
  readonly options?: Readonly<Record<string, string>> | undefined
  /**
   * Runs the command and returns its exit code. If it throws, the error is printed and determines the code: 1
   * for corrupt or inconsistent data, 2 for a usage error such as `CliUsageError`, and 3 for an
   * `InconclusiveError`, a failed system call or any other Holdfast error. All other errors are reported as
   * bugs, with code 70.
   *
   * @param flags The options that were given, by their names in camel case. Each is a string, or `true` for a switch.
   */
  run(args: readonly string[], flags: object): Promise<number>
}

/** Options of {@link runCommandLine}. */
export interface CommandLineOptions {
  /** The name of the program. */
  readonly name: string
  readonly description: string
  readonly version: string
  readonly commands?: readonly ToolCommand[] | undefined
  readonly extension?: ToolExtension | undefined
}

const accessHelp = `
Run every command as the node's user, because a store is private to that user.
inspect, verify and dump never write to <dir>, and work while the node is running.`

const exitCodeHelp = `
Exit codes:
  0   success
  1   data is corrupt or inconsistent, or another check has failed
  2   invalid command or path; nothing was changed
  3   could not complete, for example: permission denied, disk full, store locked
  70  internal error; please report it`

const json = { '--json': 'print JSON' }
const log = { '--log <name>': 'select one log of a shared journal or of LMDB' }
const decode = { '--decode <module>': 'decode payloads with: export default (data, item) => ...' }

/**
 * Runs `process.argv` as a program that has `inspect`, `verify` and `dump`, and `commands` of its own. A
 * command that fails does not reject the promise.
 *
 * @returns The exit code, for `process.exitCode`. See `docs/cli.md`.
 * @throws {InvalidArgumentError} If `options` has an unknown property.
 */
export async function runCommandLine(options: CommandLineOptions): Promise<number> {
  checkOptions(options, ['name', 'description', 'version', 'commands', 'extension'])
  const { name, description, version, commands = [], extension } = options
  setProgramName(name)
  let exitCode: number = exitCodes.success
  /** What Commander prints to standard output. */
  const help: string[] = []
  const program = new Command(name)
    .description(description)
    .version(version, '--version')
    .addHelpText('after', accessHelp)
    .addHelpText('afterAll', exitCodeHelp)
    .configureOutput({
      writeOut: (text) => void help.push(...text.replace(/\n$/, '').split('\n')),
      outputError: (text, write) => write(text.replace(/^error:/, `${name}:`)),
    })
    .showHelpAfterError(`See "${name} --help".`)
    .exitOverride()
  const add = (definition: ToolCommand): Command => {
    const command = program.command(definition.usage).description(definition.description)
    for (const [syntax, help] of Object.entries(definition.options ?? {})) command.option(syntax, help)
    return command.showHelpAfterError(`See "${name} ${command.name()} --help".`).action(async () => {
      exitCode = await definition.run(command.args, command.opts())
    })
  }

  for (const command of commands) add(command)
  // Each command imports its module on demand, so that it does not pay for loading the others.
  add({
    usage: 'inspect <dir>',
    description: "show each store's type, indexes and owning process",
    options: { ...log, ...decode, ...json },
    run: async ([directory = ''], flags) =>
      (await import('./inspect.ts')).inspect(directory, { ...flags, extension }),
  })
  add({
    usage: 'verify <dir>',
    description: `check that a node${extension?.verifyFile ? ' or a file' : ''} is intact, and can start`,
    options: { ...log, ...json, '--external-state': 'the application manages its own state' },
    run: async ([directory = ''], flags) =>
      (await import('./verify.ts')).verify(directory, { ...flags, extension }),
  })
  add({
    usage: 'dump <dir>',
    description: 'print the contents of one store, one item per line',
    options: { ...log, ...decode, ...json },
    run: async ([directory = ''], flags) =>
      (await import('./dump.ts')).dump(directory, { ...flags, extension }),
  })
    .option('--from <index>', 'start at this index', parseIndex)
    .option('--to <index>', 'stop before this index', parseIndex)

  // `writeLines` reports the errors of standard output, and those of standard error have nowhere to go.
  for (const stream of [process.stdout, process.stderr]) stream.on('error', () => undefined)
  try {
    try {
      if (process.argv.length > 2) await program.parseAsync()
      else program.outputHelp()
    } finally {
      // Commander throws after --help.
      await writeLines(help)
    }
    return exitCode
  } catch (error) {
    return report(error)
  }
}

function parseIndex(text: string): number {
  const index = Number(text)
  if (/^\d+$/.test(text) && Number.isSafeInteger(index)) return index
  throw new InvalidOptionArgumentError('Expected a non-negative integer.')
}

function report(error: unknown): ExitCode {
  // Commander has printed its message. Its own code for a usage error is 1, which here means corruption.
  if (error instanceof CommanderError) return error.exitCode === 0 ? exitCodes.success : exitCodes.usage
  const code = exitCodeForError(error)
  if (code !== exitCodes.internalError) writeError(explainDeniedAccess(error) ?? messageOf(error))
  else
    for (const line of [...inspect(error).split('\n'), 'This is a bug. Please report it.']) writeError(line)
  return code
}
