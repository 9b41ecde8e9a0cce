/** What ties a log to its snapshots and its state. `model/groups.model.slow.ts` covers crashes and errors. */
import { cpSync, existsSync, readdirSync, renameSync, symlinkSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, expect, test, vi } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import {
  CorruptionError,
  LogLockedError,
  LogNotFoundError,
  type LogStore,
  listSharedLogs,
  MemoryLog,
  openLog,
  openSharedLog,
  ReplicaMismatchError,
  removeSharedLog,
  SharedJournal,
  type SharedJournalOptions,
} from '../../src/api/holdfast.ts'
import { FileStateMachine, LmdbStateMachine } from '../../src/api/kv.ts'
import { LmdbEnvironment, openLmdbLog, openLmdbLogIn, removeLmdbLog } from '../../src/api/lmdb.ts'
import { PaxosStorage } from '../../src/api/paxos.ts'
import { MemorySnapshotStore, RaftStorage, SnapshotStore } from '../../src/api/raft.ts'
import { assertDurable } from '../../src/api/simulation.ts'
import { Path, readFileSync, writeFullySync } from '../../src/base/files/index.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const create = { create: true }
const ballot = { configId: 1, n: 1, priority: 0, pid: 1 }
const assemblers = {
  Raft: (log: LogStore, snapshots: SnapshotStore) => new RaftStorage({ log, snapshots }),
  Paxos: (log: LogStore, snapshots: SnapshotStore) => new PaxosStorage({ log, snapshots }),
}

const openJournal = (fileSystem: SimulatedDisk, options: SharedJournalOptions = {}) =>
  SharedJournal.open('/var/node', { fileSystem, create: true, segmentBytes: 32_768, ...options })
const publish = (snapshots: SnapshotStore, index = 1) =>
  snapshots.write({ index, term: 1 }, Buffer.from('state'))

/** Creates a Raft group with two snapshots, whose log is purged up to the second. */
async function addGroup(journal: SharedJournal, name: string): Promise<RaftStorage> {
  const storage = RaftStorage.openShared(journal, name, create)
  await publish(storage.snapshots, 1)
  await storage.save({
    hardState: { currentTerm: 1, votedFor: 1 },
    snapshot: await publish(storage.snapshots, 2),
  })
  return storage
}

function recordFlushes(disk: SimulatedDisk): string[] {
  const paths: string[] = []
  disk.onCall = ({ syscall, path }) => void (syscall === 'fsync' && paths.push(path))
  return paths
}

describe.each(Object.entries(assemblers))('%s storage', (_, assemble) => {
  test.each([
    ['journal', openLog],
    ['LMDB', openLmdbLog],
  ])('on %s accepts its snapshots in a copy, and refuses those of another node', async (_, open) => {
    const root = temporaryDirectory()
    const snapshots = () => SnapshotStore.open(join(root, 'snapshots'))
    {
      // The log stays empty, as after a crash during a first installation.
      using storage = assemble(open(join(root, 'a'), create), snapshots())
      await publish(storage.snapshots)
    }
    using other = open(join(root, 'b'), create)
    expect(() => assemble(other, snapshots())).toThrow(ReplicaMismatchError)
    cpSync(join(root, 'a'), join(root, 'copy'), { recursive: true })
    using copy = assemble(open(join(root, 'copy')), snapshots())
    expect(copy.snapshots.list()).toHaveLength(1)
  })

  test('refuses the snapshots of a removed log with the same name', async () => {
    using journal = openJournal(new SimulatedDisk())
    using environment = LmdbEnvironment.open(temporaryDirectory(), create)
    for (const [open, remove] of [
      [() => openSharedLog(journal, 'a', create), () => removeSharedLog(journal, 'a')],
      [() => openLmdbLogIn(environment, 'a', create), () => removeLmdbLog(environment, 'a')],
    ] as const) {
      const snapshots = new MemorySnapshotStore()
      const old = assemble(open(), snapshots)
      await publish(snapshots)
      old.close()
      remove()
      using log = open()
      expect(() => assemble(log, snapshots.crash())).toThrow(`belongs to the log with ID ${old.logStore.id}`)
    }
  })

  test('neither uses nor removes a snapshot that another log adds to its directory', async () => {
    const disk = new SimulatedDisk()
    const open = () => assemble(new MemoryLog(), new MemorySnapshotStore({}, disk)).snapshots
    const [first, second] = [open(), open()]
    expect(() => assemble(new MemoryLog(), first)).toThrow(ReplicaMismatchError)
    const { id } = await publish(first)
    expect(() => second.list()).toThrow(ReplicaMismatchError)
    await expect(second.remove(id)).rejects.toThrow(ReplicaMismatchError)
  })

  test('reports a snapshot with damaged metadata when it starts', async () => {
    const [disk, onFailure] = [new SimulatedDisk(), vi.fn()]
    const storage = assemble(new MemoryLog({ observer: { onFailure } }), new MemorySnapshotStore({}, disk))
    disk.flipBit(`/snapshots/${(await publish(storage.snapshots)).id}/metadata`, 20)
    await (storage instanceof RaftStorage ? storage.recover() : storage.snapshots.latestUsable())
    expect(onFailure.mock.calls).toMatchObject([[{ operation: 'read', reason: 'corrupt' }]])
  })

  test('inherits the name, the observer and the failpoints of its log, unless it has others', async () => {
    const [failures, failpoints] = [[] as string[], new FailpointRegistry()]
    const open = () =>
      new MemoryLog({
        name: 'a',
        failpoints,
        observer: { onFailure: ({ log, store }) => void failures.push(`${log} ${store}`) },
      })
    for (const site of ['snapshot.create', 'raft.save', 'paxos.set_promise']) failpoints.arm(site, 'return')
    const storage = assemble(open(), new MemorySnapshotStore())
    await expect(publish(storage.snapshots)).rejects.toThrow('injected')
    expect(() =>
      storage instanceof RaftStorage ? storage.saveSync({}) : storage.setPromise(ballot),
    ).toThrow('injected')
    const { snapshots } = assemble(open(), new MemorySnapshotStore({ name: 'own', observer: {} }))
    await expect(publish(snapshots)).rejects.toThrow('"own"')
    expect(failures).toEqual(['a snapshots', 'a log'])
  })
})

test('a group that finds the snapshots of another reports one failure, and is left closed', async () => {
  const [disk, events] = [new SimulatedDisk(), [] as string[]]
  using journal = openJournal(disk, {
    observer: { onFailure: ({ operation }) => void events.push(operation) },
  })
  const [a, b] = [await addGroup(journal, 'a'), RaftStorage.openShared(journal, 'b', create)]
  for (const storage of [a, b]) storage.close()
  disk.renameSync(dirname(a.stateDirectory), dirname(b.stateDirectory))
  expect(() => RaftStorage.openShared(journal, 'b')).toThrow(ReplicaMismatchError)
  expect(events).toEqual(['open'])
  removeSharedLog(journal, 'b')
})

test.each([
  ['Raft', RaftStorage.openShared<unknown>],
  ['Paxos', PaxosStorage.openShared<unknown>],
])('%s storage creates a group only on request, with one flush', async (_, openShared) => {
  const disk = new SimulatedDisk()
  const journal = openJournal(disk)
  expect(() => openShared(journal, 'a')).toThrow(LogNotFoundError)
  expect(() => openShared(journal, 'a', { ...create, name: 'b' } as never)).toThrow('Unknown option')
  const { flushes } = disk
  const { snapshots } = openShared(journal, 'a', create)
  expect(disk.flushes - flushes).toBe(1)
  // The journal's lock protects the snapshots too.
  const writing = snapshots.write({ index: 1, term: 1 }, Buffer.from('state'))
  journal.close()
  await expect(writing).rejects.toMatchObject({ kind: 'closed' })
})

test('a restart flushes only the snapshots that it loads, and no shared parent twice', async () => {
  const fileSystem = new SimulatedDisk()
  const openState = async ({ stateDirectory, logStore }: RaftStorage) => {
    await using machine = new FileStateMachine(stateDirectory, { fileSystem, segmentBytes: 4096 })
    await machine.disk.open({ storeId: logStore.id })
  }
  const first = openJournal(fileSystem)
  for (const name of ['a', 'b', 'c']) await openState(await addGroup(first, name))
  first.close()
  using journal = openJournal(fileSystem)
  await fileSystem.idle()
  for (const name of listSharedLogs(journal)) {
    const flushed = recordFlushes(fileSystem)
    const storage = RaftStorage.openShared(journal, name)
    expect(flushed).toEqual([])
    await storage.recover()
    await storage.recover()
    expect(flushed).toHaveLength(5)
    await openState(storage)
    expect(flushed.filter((path) => !path.includes(storage.logStore.id))).toEqual([])
  }
})

function copyTree(from: Path, to: Path): void {
  for (const { name, kind } of from.entries())
    if (kind === 'file')
      to.join(name).withFile('create', (file) => writeFullySync(file, readFileSync(from.join(name)), 0))
    else {
      to.join(name).mkdir()
      copyTree(from.join(name), to.join(name))
    }
}

test.each<[string, (storage: RaftStorage) => unknown]>([
  ['recover', (storage) => storage.recover()],
  ['list', ({ snapshots }) => snapshots.list()],
  ['retain', ({ snapshots }) => snapshots.retain(1)],
  ['a new snapshot', ({ snapshots }) => publish(snapshots, 2)],
])('a group in an unflushed copy survives a power failure after %s', async (_, use) => {
  const [original, copy] = [new SimulatedDisk(), new SimulatedDisk()]
  await addGroup(openJournal(original), 'a')
  copyTree(new Path('/', original), new Path('/', copy))
  await use(RaftStorage.openShared(openJournal(copy), 'a'))
  const storage = RaftStorage.openShared(openJournal(copy.crash({ unsynced: 'lost' })), 'a')
  expect(await storage.recover()).toMatchObject({ snapshot: { index: 2 } })
})

test('the failed flush of a snapshot is not retried, unless it only lacked a descriptor', async () => {
  const disk = new SimulatedDisk()
  using journal = openJournal(disk)
  const old = await addGroup(journal, 'a')
  old.close()
  const onClose = vi.fn()
  const storage = RaftStorage.openShared(journal, 'a', { observer: { onClose } })
  disk.onCall = ({ syscall, path }) =>
    syscall === 'open' && path.endsWith('snapshots') ? { kind: 'error', code: 'EMFILE' } : undefined
  await expect(storage.recover()).rejects.toMatchObject({ reason: 'no_descriptors', inDoubt: false })
  disk.onCall = ({ syscall }) => (syscall === 'fsync' ? { kind: 'error', code: 'EIO' } : undefined)
  await expect(storage.recover()).rejects.toMatchObject({ reason: 'io', inDoubt: true })
  expect(onClose.mock.calls).toMatchObject([[{ hasFailed: true }]])
  disk.onCall = undefined
  expect(() => storage.snapshots.list()).toThrow('EIO')
})

test.each(Object.entries({ FileStateMachine, LmdbStateMachine }))(
  'a group is removed with its %s, once that is closed',
  async (_, Machine) => {
    using journal = SharedJournal.open(temporaryDirectory(), { create: true, segmentBytes: 32_768 })
    const storage = await addGroup(journal, 'a')
    const machine = new Machine(storage.stateDirectory)
    await machine.disk.open({ storeId: storage.logStore.id })
    storage.close()
    expect(() => removeSharedLog(journal, 'a')).toThrow(LogLockedError)
    await machine.close()
    removeSharedLog(journal, 'a')
    expect(existsSync(dirname(storage.stateDirectory))).toBe(false)
  },
)

test('a journal deletes no directory that it does not know, and refuses one that is newer than itself', async () => {
  const root = temporaryDirectory()
  const open = (name: string) => SharedJournal.open(join(root, name), { create: true, segmentBytes: 32_768 })
  open('node').close()
  cpSync(join(root, 'node'), join(root, 'older'), { recursive: true })
  const journal = open('node')
  const { id } = (await addGroup(journal, 'a')).logStore
  journal.close()
  for (const name of ['older', 'other'])
    cpSync(join(root, 'node/groups'), join(root, name, 'groups'), { recursive: true })
  expect(() => open('older')).toThrow(CorruptionError)
  open('other').close()
  for (const name of ['older', 'other']) expect(existsSync(join(root, name, 'groups', id))).toBe(true)
})

test('assertDurable checks a group in a shared journal, with its snapshots', async () => {
  const fileSystem = new SimulatedDisk()
  using journal = SharedJournal.open('/node#1', { fileSystem, create: true, segmentBytes: 32_768 })
  const [raft, paxos] = [await addGroup(journal, 'a/b'), PaxosStorage.openShared(journal, 'c', create)]
  expect(() => assertDurable(fileSystem, raft.name, { term: 1, snapshot: 9 })).toThrow('before that snapshot')
  await publish(raft.snapshots, 9)
  assertDurable(fileSystem, raft.name, { term: 1, vote: 1, snapshot: 9 })
  const promised = paxos.batch(() => paxos.setPromise(ballot))
  expect(() => assertDurable(fileSystem, '/node#1#c', { promise: ballot })).toThrow('before that promise')
  await promised
  assertDurable(fileSystem, paxos.logStore.name, { promise: ballot })
  expect(() => assertDurable(fileSystem, '/node#1#d', { term: 1 })).toThrow('No log "d"')
})

test('removing a group deletes a symbolic link to its files, but not those files', async () => {
  needs('POSIX symbolic links')
  const [directory, target] = [temporaryDirectory(), join(temporaryDirectory(), 'moved')]
  using journal = SharedJournal.open(directory, create)
  const storage = await addGroup(journal, 'a')
  const home = dirname(storage.stateDirectory)
  storage.close()
  renameSync(home, target)
  symlinkSync(target, home)
  removeSharedLog(journal, 'a')
  expect(readdirSync(dirname(home))).toEqual([])
  expect(readdirSync(join(target, 'snapshots'))).toHaveLength(2)
})
