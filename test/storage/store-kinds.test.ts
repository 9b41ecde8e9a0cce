/** Every opener refuses every other kind of store with the same error, and changes nothing. */
import { readdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { IdentityMismatchError, openLog, openLogView, SharedJournal } from '../../src/api/holdfast.ts'
import { FileStateMachine, type KeyValueStore, LmdbStateMachine } from '../../src/api/kv.ts'
import { LmdbEnvironment, openLmdbLog } from '../../src/api/lmdb.ts'
import { Acceptor, PaxosStorage } from '../../src/api/paxos.ts'
import { RaftStorage, SnapshotStore } from '../../src/api/raft.ts'
import { Applier } from '../../src/api/state-machine.ts'
import { init } from '../../src/cli/init.ts'
import { needs } from '../support/needs.ts'
import { fastDirectory } from '../support/temporary-directory.ts'

type Open = (directory: string, options: { readonly create: boolean }) => unknown

async function openState(store: KeyValueStore): Promise<void> {
  await store.start()
  await store.close()
}

async function openSnapshots(directory: string): Promise<void> {
  using store = SnapshotStore.open(directory)
  await store.write({ index: 1, term: 1 }, Buffer.from('state'))
}

/** The calls that open each kind of store. Each also closes it, and the first one creates it. */
const openers: Record<string, readonly [Open, ...Open[]]> = {
  'a log': [
    (...args) => openLog(...args).close(),
    (...args) => RaftStorage.open(...args).close(),
    (...args) => PaxosStorage.open(...args).close(),
    (...args) => Acceptor.open(...args).close(),
    (directory) => openLogView(directory).close(),
  ],
  'a shared journal': [(...args) => SharedJournal.open(...args).close()],
  'an LMDB environment': [
    (...args) => openLmdbLog(...args).close(),
    (...args) => LmdbEnvironment.open(...args).close(),
  ],
  'a key-value store on files': [(...args) => openState(new FileStateMachine(...args))],
  'a key-value store on LMDB': [(...args) => openState(new LmdbStateMachine(...args))],
  snapshots: [openSnapshots],
}

function readTree(directory: string): [name: string, content: string | false][] {
  return readdirSync(directory, { recursive: true, encoding: 'utf8' }).map((name) => {
    const path = join(directory, name)
    return [name, statSync(path).isFile() && readFileSync(path, 'base64')]
  })
}

describe.each(Object.entries(openers))('a directory with %s', (kind, [openOwn]) => {
  test.for(['with', 'without'])('is refused by all others, %s its lock file', async (lock) => {
    const directory = fastDirectory()
    await openOwn(directory, { create: true })
    if (lock === 'without') rmSync(join(directory, 'holdfast.lock'), { force: true })
    const before = readTree(directory)

    const others = Object.entries(openers).flatMap(([other, opens]) =>
      [kind, 'snapshots'].includes(other) ? [] : opens,
    )
    if (!kind.startsWith('a key-value store'))
      others.push((path) => new FileStateMachine(path).disk.discard?.())
    for (const open of others)
      for (const create of [false, true]) {
        const opening = (async () => open(directory, { create }))()
        await expect(opening, `${open}`).rejects.toThrow(IdentityMismatchError)
        await expect(opening).rejects.toThrow(`it holds another kind of store: ${kind}`)
      }
    for (const shared of [false, true])
      await expect(init(directory, { shared })).rejects.toThrow('already contains a store')

    expect(readTree(directory)).toEqual(before)
    await openOwn(directory, { create: false })
  })
})

test('a store that is created in an empty directory of snapshots locks nobody out', async () => {
  const directory = fastDirectory()
  SnapshotStore.open(directory).close()
  openLog(directory, { create: true }).close()
  await openSnapshots(directory)
  openLog(directory).close()
})

test('no log moves in where a state was discarded, because the next state would delete its files', async () => {
  const directory = fastDirectory()
  await new FileStateMachine(directory).disk.discard?.()
  expect(() => openLog(directory, { create: true })).toThrow(IdentityMismatchError)
  await openState(new LmdbStateMachine(directory))
})

interface Engine {
  open(directory: string, options?: { readonly create: boolean }): { close(): void }
  /** Creates a store, and makes a first write, which records its kind. */
  write(directory: string): Promise<void>
}

const engines: Record<string, Engine> = {
  RaftStorage: {
    open: RaftStorage.open,
    async write(directory: string) {
      using storage = RaftStorage.open(directory, { create: true })
      await storage.save({ hardState: { currentTerm: 1, votedFor: 1 } })
    },
  },
  PaxosStorage: {
    open: PaxosStorage.open,
    async write(directory: string) {
      using storage = PaxosStorage.open(directory, { create: true })
      await storage.batch(() => storage.setPromise({ configId: 0, n: 1, priority: 0, pid: 1 }))
    },
  },
  Acceptor: {
    open: Acceptor.open,
    async write(directory: string) {
      const acceptor = Acceptor.open(directory, { create: true })
      await using _applier = (await Applier.open(acceptor, new FileStateMachine(acceptor))).applier
      await acceptor.campaign(1)
    },
  },
}

test.each(Object.entries(engines))('the other classes refuse the store of %s', async (name, own) => {
  const directory = fastDirectory()
  await own.write(directory)
  // Opening the log records its owner in the lock file, before the kind can be read.
  const readData = () => readTree(directory).filter(([file]) => file !== 'holdfast.lock')
  const before = readData()
  for (const [other, { open }] of Object.entries(engines))
    if (other !== name)
      for (const create of [false, true])
        expect(() => open(directory, { create }), other).toThrow(IdentityMismatchError)
  expect(readData()).toEqual(before)
  own.open(directory).close()
})

test.each(Object.entries(engines))('%s refuses a plain log that has entries', (_, { open }) => {
  const directory = fastDirectory()
  {
    using log = openLog(directory, { create: true })
    log.writeSync([{ kind: 'append', entries: [Buffer.from('a')] }])
  }
  expect(() => open(directory)).toThrow(IdentityMismatchError)
  expect(readdirSync(directory)).not.toContain('snapshots')
})

test.for(Object.entries(openers))(
  'a path that is too long for %s is an invalid argument',
  async ([, [open]]) => {
    needs('Linux')
    const directory = join(fastDirectory(), 'a'.repeat(100_000))
    await expect(async () => open(directory, { create: true })).rejects.toThrow(
      /^Invalid directory: expected a shorter path, got .{1,50}$/,
    )
  },
)
