#!/usr/bin/env node
/** Entry point of the `holdfast` command. Results go to standard output and errors to standard error. */
import { createRequire } from 'node:module'
import { parseArgs } from 'node:util'
import { messageOf } from '../base/index.ts'
import { CliUsageError } from './errors.ts'
import { type ExitCode, exitCodeForError, exitCodes } from './exit-codes.ts'
import type { IndexRange } from './stores/store.ts'

const help = `Usage: holdfast COMMAND [options]

Inspect a log, Raft or Paxos storage, snapshots, a state machine, or an entire node
  inspect DIR          show each store's type, indexes and owning process
  verify DIR           check that all data is intact, and that the node can start
  dump DIR             print the contents, one item per line
                         --from INDEX, --to INDEX (exclusive)

Copy
  backup DIR TO        create a verified backup of a running or stopped node
                         --external-state: the application manages its own state (also verify, salvage)
                         --allow-stale: accept a cluster member whose position no quorum has confirmed
                         --timeout SECONDS: how long to wait for that quorum (default: 10)
  restore BACKUP TO    create the first node of a new cluster from a backup
                         --new-cluster: confirm that the old cluster is permanently stopped

Repair
  salvage DIR TO       copy the readable data of a corrupt store, and list the losses; then restore TO
  reinstate DIR        show why a stopped member is marked as stale, suspended or removed
                         --store-is-current: remove the marks; this can lose data if they are right

Manage a running cluster member
  status DIR           show the member's state; exits with 0 only if it is ready
  members DIR ACTION   list | add ID HOST:PORT | update ID HOST:PORT | remove ID
                         --timeout SECONDS: how long to wait (default: 60, or 5 for status)

Set up
  init DIR             create an empty log (run only once per node)

Options
  --json               print JSON (inspect, verify, status, members; dump prints one object per line)
  --log NAME           select one log of an LMDB environment (inspect, verify, dump)
  --decode MODULE      decode payloads with MODULE (inspect, dump): export default (data, item) => ...

inspect, verify, dump, backup and salvage never write to DIR. Any user with read access can run them,
even while the node is running. Only a member's own user can have it confirm a backup with a quorum.

Exit codes
  0   success
  1   data is corrupt or inconsistent, or the member is not ready
  2   invalid command or path; nothing was changed
  3   could not complete, for example: permission denied, disk full, or store locked
  70  internal error; please report it
`

const options = {
  log: { type: 'string' },
  json: { type: 'boolean' },
  decode: { type: 'string' },
  from: { type: 'string' },
  to: { type: 'string' },
  timeout: { type: 'string' },
  'new-cluster': { type: 'boolean' },
  'store-is-current': { type: 'boolean' },
  'allow-stale': { type: 'boolean' },
  'external-state': { type: 'boolean' },
  help: { type: 'boolean', short: 'h' },
  version: { type: 'boolean' },
} as const

type Values = ReturnType<typeof parse>['values']
type Flags = Omit<Values, 'from' | 'to'> & IndexRange

interface Command {
  /** The number of arguments. */
  readonly arity: readonly [min: number, max: number]
  readonly allowedOptions: readonly (keyof typeof options)[]
  readonly run: (directories: readonly string[], flags: Flags) => Promise<ExitCode>
}

const commands: Readonly<Record<string, Command>> = {
  inspect: {
    arity: [1, 1],
    allowedOptions: ['log', 'json', 'decode'],
    run: async ([directory = ''], flags) => (await import('./inspect.ts')).inspect(directory, flags),
  },
  verify: {
    arity: [1, 1],
    allowedOptions: ['log', 'json', 'external-state'],
    run: async ([directory = ''], flags) =>
      (await import('./verify.ts')).verify(directory, flags, flags['external-state']),
  },
  dump: {
    arity: [1, 1],
    allowedOptions: ['log', 'json', 'decode', 'from', 'to'],
    run: async ([directory = ''], flags) => (await import('./dump.ts')).dump(directory, flags),
  },
  backup: {
    arity: [2, 2],
    allowedOptions: ['external-state', 'allow-stale', 'timeout'],
    run: async ([from = '', to = ''], flags) => (await import('./backup.ts')).backup(from, to, flags),
  },
  restore: {
    arity: [2, 2],
    allowedOptions: ['new-cluster'],
    run: async ([from = '', to = ''], flags) =>
      (await import('./backup.ts')).restore(from, to, flags['new-cluster'] ?? false),
  },
  salvage: {
    arity: [2, 2],
    allowedOptions: ['external-state'],
    run: async ([from = '', to = ''], flags) =>
      (await import('./backup.ts')).salvage(from, to, flags['external-state']),
  },
  reinstate: {
    arity: [1, 1],
    allowedOptions: ['store-is-current'],
    run: async ([directory = ''], flags) =>
      (await import('./reinstate.ts')).reinstate(directory, flags['store-is-current'] ?? false),
  },
  status: {
    arity: [1, 1],
    allowedOptions: ['json', 'timeout'],
    run: async ([directory = ''], flags) => (await import('./members.ts')).showStatus(directory, flags),
  },
  members: {
    arity: [1, 4],
    allowedOptions: ['json', 'timeout'],
    run: async ([directory = '', ...words], flags) =>
      (await import('./members.ts')).manageMembers(directory, words, flags),
  },
  init: {
    arity: [1, 1],
    allowedOptions: [],
    run: async ([directory = '']) => (await import('./init.ts')).init(directory),
  },
}

function parse() {
  try {
    return parseArgs({ options, allowPositionals: true })
  } catch (error) {
    throw usageError(messageOf(error))
  }
}

function usageError(problem: string): CliUsageError {
  return new CliUsageError(`${problem}; see "holdfast --help"`)
}

function parseIndex(option: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  const index = Number(text)
  if (/^\d+$/.test(text) && Number.isSafeInteger(index)) return index
  throw new CliUsageError(`Invalid --${option} ${JSON.stringify(text)}: expected a non-negative integer`)
}

async function run(): Promise<ExitCode> {
  const { values, positionals } = parse()
  const [name, ...directories] = positionals
  if (values.version === true) return print(version())
  if (values.help === true || name === undefined) return print(help)
  const command = Object.hasOwn(commands, name) ? commands[name] : undefined
  if (command === undefined) throw usageError(`Unknown command ${JSON.stringify(name)}`)
  const [min, max] = command.arity
  if (directories.length < min || directories.length > max)
    throw usageError(
      `holdfast ${name} takes ${max === 2 ? 'two directories' : 'one directory'}${max > 2 ? ' and one action' : ''}`,
    )
  for (const option of Object.keys(values) as (keyof Values)[])
    if (!command.allowedOptions.includes(option))
      throw usageError(`holdfast ${name} has no option --${option}`)
  const { from, to, ...flags } = values
  return await command.run(directories, {
    ...flags,
    from: parseIndex('from', from),
    to: parseIndex('to', to),
  })
}

function print(text: string): ExitCode {
  process.stdout.write(text)
  return exitCodes.success
}

function version(): string {
  const manifest = createRequire(import.meta.url)('holdfast/package.json') as { readonly version: string }
  return `${manifest.version}\n`
}

// Ignore a reader that closes the pipe early, as `head` does.
for (const stream of [process.stdout, process.stderr])
  stream.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code !== 'EPIPE') throw error
  })

try {
  process.exitCode = await run()
} catch (error) {
  process.exitCode = exitCodeForError(error)
  if (process.exitCode === exitCodes.internalError)
    process.stderr.write(
      `${error instanceof Error ? error.stack : String(error)}\nThis is a bug in Holdfast. Please report it.\n`,
    )
  else process.stderr.write(`holdfast: ${messageOf(error)}\n`)
}
