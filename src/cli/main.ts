#!/usr/bin/env node
import { createRequire } from 'node:module'
/** Entry point of the `holdfast` command. Results go to standard output and errors to standard error. */
import { inspect } from 'node:util'
import { Command, CommanderError, InvalidOptionArgumentError, Option } from 'commander'
import { messageOf } from '../base/index.ts'
import { type ExitCode, exitCodeForError, exitCodes } from './exit-codes.ts'
import { writeError } from './output.ts'

const { version } = createRequire(import.meta.url)('holdfast/package.json') as { readonly version: string }

const accessHelp = `
inspect, verify and dump never write to <dir>. Any user with read access can run
them, even while the node is running. Run the others as the node's user.`

const exitCodeHelp = `
Exit codes:
  0   success
  1   data is corrupt or inconsistent, or the member is not ready
  2   invalid command or path; nothing was changed
  3   could not complete, for example: permission denied, disk full, store locked
  70  internal error; please report it`

const json = new Option('--json', 'print JSON')
const log = new Option('--log <name>', 'select one log of an LMDB environment')
const externalState = new Option('--external-state', 'the application manages its own state')
const decode = new Option('--decode <module>', 'decode payloads with: export default (data, item) => ...')

const program = new Command('holdfast')
  .description('Manage a log, Raft or Paxos storage, snapshots, a state machine, or a node')
  .version(version, '--version')
  .addHelpText('after', accessHelp)
  .addHelpText('afterAll', exitCodeHelp)
  .configureOutput({ outputError: (text, write) => write(text.replace(/^error:/, 'holdfast:')) })
  .showHelpAfterError('See "holdfast --help".')
  .exitOverride()

// Each command imports its module on demand, so that it does not pay for loading the others.
command('init <dir>', 'create an empty log (run only once per node)').action(async (directory) =>
  finish((await import('./init.ts')).init(directory)),
)

command('inspect <dir>', "show each store's type, indexes and owning process", log, decode, json).action(
  async (directory, flags) => finish((await import('./inspect.ts')).inspect(directory, flags)),
)

command(
  'verify <dir>',
  'check that a node or a backup is intact, and can start',
  log,
  json,
  externalState,
).action(async (directory, flags) =>
  finish((await import('./verify.ts')).verify(directory, flags, flags.externalState)),
)

command('dump <dir>', 'print the contents, one item per line', log, decode, json)
  .option('--from <index>', 'start at this index', parseIndex)
  .option('--to <index>', 'stop before this index', parseIndex)
  .action(async (directory, flags) => finish((await import('./dump.ts')).dump(directory, flags)))

program.commandsGroup('Commands for a member of the bundled cluster:')

command('backup <dir> <file>', 'write a fresh, verified snapshot of a running member to a file')
  .option('--timeout <seconds>', 'how long to wait for the quorum (default: 10)')
  .action(async (from, to, flags) => finish((await import('./cluster/backup.ts')).backup(from, to, flags)))

command(
  'restore <source> <dir>',
  "create the first member of a new cluster from a backup or a stopped member's directory",
  externalState,
)
  .option('--new-cluster', 'confirm that the old cluster is permanently stopped', false)
  .action(async (from, to, flags) => finish((await import('./cluster/restore.ts')).restore(from, to, flags)))

command('reinstate <dir>', 'show why a stopped member is marked as stale, suspended, diverged or removed')
  .option('--store-is-current', 'remove the marks; this can lose data if they are right', false)
  .action(async (directory, flags) =>
    finish((await import('./cluster/reinstate.ts')).reinstate(directory, flags.storeIsCurrent)),
  )

command('status <dir>', "show a running member's state; exits with 0 only if it is ready", json)
  .option('--timeout <seconds>', 'how long to wait (default: 5)')
  .action(async (directory, flags) =>
    finish((await import('./cluster/members.ts')).showStatus(directory, flags)),
  )

command('members <dir>', 'list or change the members of a running cluster', json)
  .argument('[action...]', 'list (default) | add ID HOST:PORT | update ID HOST:PORT | remove ID')
  .option('--timeout <seconds>', 'how long to wait (default: 60)')
  .action(async (directory, words, flags) =>
    finish((await import('./cluster/members.ts')).manageMembers(directory, words, flags)),
  )

function command(usage: string, description: string, ...options: readonly Option[]): Command {
  const added = program.command(usage).description(description)
  for (const option of options) added.addOption(option)
  return added.showHelpAfterError(`See "holdfast ${added.name()} --help".`)
}

async function finish(result: Promise<ExitCode>): Promise<void> {
  process.exitCode = await result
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
  if (code !== exitCodes.internalError) writeError(messageOf(error))
  else
    for (const line of [...inspect(error).split('\n'), 'This is a bug in Holdfast. Please report it.'])
      writeError(line)
  return code
}

// Ignore a reader that closes the pipe early, as `head` does.
for (const stream of [process.stdout, process.stderr])
  stream.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code !== 'EPIPE') throw error
  })

try {
  if (process.argv.length > 2) await program.parseAsync()
  else program.outputHelp()
} catch (error) {
  process.exitCode = report(error)
}
