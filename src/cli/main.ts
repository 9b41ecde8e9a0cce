#!/usr/bin/env node
/** The program: results go to standard output, what went wrong to standard error, and the exit code says how it went. */
import { createRequire } from 'node:module'
import { parseArgs } from 'node:util'
import { messageOf } from '../base/index.ts'
import { type ExitCode, exitCodeOf, exitCodes } from './exit-codes.ts'
import type { IndexRange } from './stores/store.ts'
import { UsageError } from './usage-error.ts'

const help = `Usage: holdfast COMMAND [options]

Look at a store: a log, Raft or Paxos storage, snapshots, a state machine, or a whole node
  inspect DIR          show what it is, how far it is, and who has it open
  verify DIR           read and check everything
  dump DIR             print what it holds, one item a line
                         --from INDEX, --to INDEX (exclusive)

Copy a store
  backup DIR TO        copy a node, also while it runs, and check the copy
                         --external-state: the application manages its own state (also salvage, truncate)
  restore BACKUP TO    begin a new cluster with what is in a backup
                         --new-cluster: the old cluster is gone for good
  copy DIR TO          take a log over from LMDB into files of its own
                         --lmdb: the other way

Repair
  salvage DIR TO       copy what can still be read of a damaged store, and say what is lost
  truncate DIR         remove the end of a damaged log, from the first bad entry on
                         --from INDEX: from this entry on;  --yes: do not ask

Prepare
  init DIR             create an empty log, once in the life of a node
  doctor [DIR]         say whether this machine, and this directory, can keep a store

Options of inspect, verify and dump
  --json               print JSON; dump prints one object a line
  --log NAME           one log of an LMDB environment (also of copy)
  --decode MODULE      show data as MODULE decodes them: export default (data, item) => ...

inspect, verify, dump, backup and salvage write nothing into DIR. They may run while the node runs, as any user.

Exit codes
  0   fine
  1   something is damaged, or unfit
  2   the command or the path is wrong: nothing was done
  3   it could not be done: no permission, no space, or another process has it open
  70  a defect of Holdfast: please report it
`

const options = {
  log: { type: 'string' },
  json: { type: 'boolean' },
  decode: { type: 'string' },
  from: { type: 'string' },
  to: { type: 'string' },
  lmdb: { type: 'boolean' },
  yes: { type: 'boolean' },
  'new-cluster': { type: 'boolean' },
  'external-state': { type: 'boolean' },
  help: { type: 'boolean', short: 'h' },
  version: { type: 'boolean' },
} as const

type Values = ReturnType<typeof parse>['values']
type Given = Omit<Values, 'from' | 'to'> & IndexRange

interface Command {
  /** How many directories it takes. */
  readonly takes: readonly [least: number, most: number]
  readonly allows: readonly (keyof typeof options)[]
  readonly run: (directories: readonly string[], given: Given) => Promise<ExitCode>
}

const commands: Readonly<Record<string, Command>> = {
  inspect: {
    takes: [1, 1],
    allows: ['log', 'json', 'decode'],
    run: async ([directory = ''], given) => (await import('./inspect.ts')).inspect(directory, given),
  },
  verify: {
    takes: [1, 1],
    allows: ['log', 'json'],
    run: async ([directory = ''], given) => (await import('./verify.ts')).verify(directory, given),
  },
  dump: {
    takes: [1, 1],
    allows: ['log', 'json', 'decode', 'from', 'to'],
    run: async ([directory = ''], given) => (await import('./dump.ts')).dump(directory, given),
  },
  backup: {
    takes: [2, 2],
    allows: ['external-state'],
    run: async ([from = '', to = ''], given) =>
      (await import('./backup.ts')).backup(from, to, given['external-state']),
  },
  restore: {
    takes: [2, 2],
    allows: ['new-cluster'],
    run: async ([from = '', to = ''], given) =>
      (await import('./backup.ts')).restore(from, to, given['new-cluster'] ?? false),
  },
  copy: {
    takes: [2, 2],
    allows: ['log', 'lmdb'],
    run: async ([from = '', to = ''], given) => (await import('./copy.ts')).copy(from, to, given),
  },
  salvage: {
    takes: [2, 2],
    allows: ['external-state'],
    run: async ([from = '', to = ''], given) =>
      (await import('./backup.ts')).salvage(from, to, given['external-state']),
  },
  truncate: {
    takes: [1, 1],
    allows: ['from', 'yes', 'external-state'],
    run: async ([directory = ''], given) =>
      (await import('./truncate.ts')).truncate(directory, {
        ...given,
        hasExternalState: given['external-state'],
      }),
  },
  init: {
    takes: [1, 1],
    allows: [],
    run: async ([directory = '']) => (await import('./init.ts')).init(directory),
  },
  doctor: {
    takes: [0, 1],
    allows: ['json'],
    run: async ([directory], given) => (await import('./doctor.ts')).doctor(directory, given),
  },
}

function parse() {
  try {
    return parseArgs({ options, allowPositionals: true })
  } catch (error) {
    throw wrongCommand(messageOf(error))
  }
}

function wrongCommand(what: string): UsageError {
  return new UsageError(`${what}; see "holdfast --help"`)
}

function indexIn(option: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  const index = Number(text)
  if (/^\d+$/.test(text) && Number.isSafeInteger(index)) return index
  throw new UsageError(`--${option} takes an index, and not ${JSON.stringify(text)}`)
}

async function run(): Promise<ExitCode> {
  const { values, positionals } = parse()
  const [name, ...directories] = positionals
  if (values.version === true) return say(version())
  if (values.help === true || name === undefined) return say(help)
  const command = commands[name]
  if (command === undefined) throw wrongCommand(`There is no command ${JSON.stringify(name)}`)
  const [least, most] = command.takes
  if (directories.length < least || directories.length > most)
    throw wrongCommand(`holdfast ${name} takes ${most === 2 ? 'two directories' : 'one directory'}`)
  for (const option of Object.keys(values) as (keyof Values)[])
    if (!command.allows.includes(option)) throw wrongCommand(`holdfast ${name} has no option --${option}`)
  const { from, to, ...given } = values
  return await command.run(directories, { ...given, from: indexIn('from', from), to: indexIn('to', to) })
}

function say(text: string): ExitCode {
  process.stdout.write(text)
  return exitCodes.fine
}

function version(): string {
  const manifest = createRequire(import.meta.url)('holdfast/package.json') as { readonly version: string }
  return `${manifest.version}\n`
}

// A reader that has seen enough, as `head`, is no reason to fail.
for (const stream of [process.stdout, process.stderr])
  stream.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code !== 'EPIPE') throw error
  })

try {
  process.exitCode = await run()
} catch (error) {
  process.exitCode = exitCodeOf(error)
  if (process.exitCode === exitCodes.ourBug)
    process.stderr.write(
      `${error instanceof Error ? error.stack : String(error)}\nThis is a defect of Holdfast: please report it\n`,
    )
  else process.stderr.write(`holdfast: ${messageOf(error)}\n`)
}
