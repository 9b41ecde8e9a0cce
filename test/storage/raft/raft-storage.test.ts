import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import {
  ClosedError,
  HardStateRegressionError,
  InvalidArgumentError,
  LogLockedError,
  LogNotFoundError,
  PurgeRefusedError,
  SnapshotError,
  WriteFailedError,
} from '../../../src/base/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { MemoryLog, openLog } from '../../../src/storage/log/index.ts'
import { type OpenRaftStorageOptions, RaftStorage } from '../../../src/storage/raft/index.ts'
import { MemorySnapshotStore } from '../../../src/storage/snapshots/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { commands, MemoryNode, nodeWith, publish } from './fixtures.ts'

function openStorage(directory: string, options: OpenRaftStorageOptions<Uint8Array> = {}): RaftStorage {
  const storage = RaftStorage.open(directory, { create: true, ...options })
  onTestFinished(() => storage.abort())
  return storage
}

const first = { currentTerm: 1, votedFor: 'me' }

test('refuses a save whose entries are a second argument', async () => {
  const storage = openStorage('/node', { fileSystem: new SimulatedDisk() })
  const entries = commands(1, [1]) as never
  await expect(storage.save({ hardState: first }, entries)).rejects.toThrow('one argument')
  expect(() => storage.saveSync({ hardState: first }, entries)).toThrow(InvalidArgumentError)
  expect(storage.hardState).toBeUndefined()
})

describe('RaftStorage.open()', () => {
  test('persists the log, hard state and snapshots in one directory', async () => {
    const directory = join(temporaryDirectory(), 'node')
    const node = openStorage(directory)
    node.saveSync({ hardState: { currentTerm: 2, votedFor: 'me' }, entries: commands(1, [1, 2, 2]) })
    const info = await publish(node, { index: 2, term: 2, membership: Uint8Array.of(7) })
    node.log.purge({ index: 2, term: 2 })
    node.close()
    expect(readdirSync(directory)).toContain('snapshots')
    expect(await openStorage(directory, { create: false }).recover()).toEqual({
      hardState: { currentTerm: 2, votedFor: 'me', commit: 2 },
      lastLogId: { index: 3, term: 2 },
      purgeBoundary: { index: 2, term: 2 },
      applied: { index: 2, term: 2 },
      membership: Uint8Array.of(7),
      snapshot: info,
      unusable: [],
    })
  })

  test('requires an existing log by default', () => {
    const directory = temporaryDirectory()
    expect(() => RaftStorage.open(directory)).toThrow(LogNotFoundError)
    openLog(directory, { create: true }).close()
    RaftStorage.open(directory).close()
  })

  test('rejects a second owner until the first one closes', () => {
    const directory = temporaryDirectory()
    const node = openStorage(directory)
    expect(() => RaftStorage.open(directory)).toThrow(LogLockedError)
    node.close()
    node.close()
    openStorage(directory)
  })

  test('releases the lock if the snapshot store fails to open', () => {
    const directory = temporaryDirectory()
    writeFileSync(join(directory, 'snapshots'), 'a file where a directory should be')
    expect(() => RaftStorage.open(directory, { create: true })).toThrow()
    openLog(directory).close()
  })

  test('releases the lock if the log was written by another engine', () => {
    const directory = temporaryDirectory()
    const log = openLog(directory, { create: true })
    log.writeSync([{ kind: 'append', entries: [new Uint8Array(3)] }])
    log.close()
    expect(() => RaftStorage.open(directory)).toThrow('it is a plain log')
    openLog(directory).close()
  })

  test.each([undefined, '', 5])('rejects the invalid directory %j', (directory) => {
    expect(() => RaftStorage.open(directory as string)).toThrow(InvalidArgumentError)
  })

  test('passes the name, failpoints and observer to each component', () => {
    const failpoints = new FailpointRegistry()
    const events: object[] = []
    const observer = { onOperation: (event: object) => events.push(event) }
    const node = openStorage(temporaryDirectory(), { name: 'node-7', failpoints, observer })
    expect(node.name).toBe('node-7')
    node.saveSync({ hardState: first, entries: commands(1, [1]) })
    expect(events).toMatchObject([{ log: 'node-7', operation: 'save' }])
    const sites = failpoints.sites().map(({ name }) => name)
    expect(sites).toEqual(expect.arrayContaining(['log.commit.before', 'raft.append', 'snapshot.create']))
  })

  test('encodes entry data with a custom codec', () => {
    const codec = {
      encode: (value: { n: number }) => new TextEncoder().encode(String(value.n)),
      decode: (bytes: Uint8Array) => ({ n: Number(new TextDecoder().decode(bytes)) }),
    }
    using node = RaftStorage.open<{ n: number }>(temporaryDirectory(), { codec, create: true })
    node.log.appendSync([{ index: 1, term: 0, kind: 'command', data: { n: 42 } }])
    expect(node.log.entry(1).data).toEqual({ n: 42 })
  })
})

describe('save()', () => {
  test('is visible immediately and durable when it resolves', async () => {
    const node = new MemoryNode()
    const saved = node.save({ hardState: first, entries: commands(1, [1, 1]) })
    expect([node.log.lastIndex, node.hardState]).toEqual([2, first])
    await saved
    expect(node.durable).toEqual({ index: 2, term: 1 })
    expect(node.crash().log.lastIndex).toBe(2)
  })

  test('stores the hard state, snapshot position and entries in one commit', async () => {
    const writes: number[] = []
    const node = new MemoryNode()
    await publish(node, { index: 9, term: 3 })
    const { writeSync: commit } = node.logStore
    node.logStore.writeSync = (ops) => {
      writes.push(ops.length)
      commit.call(node.logStore, ops)
    }
    const hardState = { currentTerm: 4, votedFor: 2, commit: 10 }
    node.saveSync({ hardState, snapshot: { index: 9, term: 3 }, entries: commands(10, [3, 4]) })
    expect(writes).toHaveLength(1)
    expect(node.log.purgeBoundary).toEqual({ index: 9, term: 3 })
    expect(node.log.lastLogId).toEqual({ index: 11, term: 4 })
    expect(node.crash().hardState).toEqual(hardState)
  })

  test('rejects invalid changes like saveSync(), without writing anything', async () => {
    const node = nodeWith([1, 1])
    const changes = { hardState: { currentTerm: 1, votedFor: 9 }, entries: commands(3, [1]) }
    await expect(node.save(changes)).rejects.toMatchObject({ code: 'HOLDFAST_HARD_STATE_REGRESSION' })
    expect(() => node.saveSync(changes)).toThrow()
    expect(node.log.lastIndex).toBe(2)
  })

  test('flushes a repeated write while the original is still in flight', async () => {
    const fileSystem = new SimulatedDisk()
    using node = RaftStorage.open('/node', { fileSystem, create: true })
    const saving = node.save({ hardState: first })
    node.saveSync({ hardState: first })
    using recovered = RaftStorage.open('/node', { fileSystem: fileSystem.crash({ unsynced: 'lost' }) })
    expect(recovered.hardState).toEqual(first)
    await saving
    const { flushes } = fileSystem
    node.saveSync({ hardState: first })
    expect(fileSystem.flushes).toBe(flushes)
  })

  test('does not make a concurrent purge wait for a flush', async () => {
    const node = nodeWith([1, 1, 1])
    await publish(node, { index: 2, term: 1 })
    const commit = vi.spyOn(node.logStore, 'writeSync')
    const saving = node.save({ entries: commands(4, [1]) })
    node.log.purge({ index: 2, term: 1 })
    node.log.purge({ index: 2, term: 1 })
    expect(node.log.purgeBoundary.index).toBe(2)
    expect(commit).not.toHaveBeenCalled()
    await saving
  })

  test('rejects with the error that poisoned the log, without an unhandled rejection', async () => {
    const failpoints = new FailpointRegistry({ seed: 1 })
    const storage = openStorage(temporaryDirectory(), { failpoints })
    failpoints.arm('log.commit.before', () => ({ value: 'EIO' }))
    await expect(storage.save({ hardState: first })).rejects.toBeInstanceOf(WriteFailedError)
  })
})

describe('close() and abort()', () => {
  test('close() flushes deferred writes, and abort() drops them', async () => {
    const directory = temporaryDirectory()
    const node = openStorage(directory)
    node.saveSync({ hardState: first, entries: commands(1, [1, 1, 1]) })
    await publish(node, { index: 2, term: 1 })
    node.log.purge({ index: 1, term: 1 })
    node.close()
    const next = openStorage(directory)
    next.log.purge({ index: 2, term: 1 })
    next.abort()
    expect(openStorage(directory).log.purgeBoundary).toEqual({ index: 1, term: 1 })
  })

  test('all operations fail after close()', async () => {
    const node = nodeWith([1])
    node.close()
    expect(() => node.log.appendSync([])).toThrow(ClosedError)
    expect(() => node.flushSync()).toThrow(ClosedError)
    expect(() => node.snapshots.list()).toThrow(SnapshotError)
    await expect(node.compact({ index: 1, term: 1 }, Uint8Array.of(1))).rejects.toMatchObject({
      kind: 'closed',
    })
    await expect(node.recover()).rejects.toThrow(ClosedError)
  })

  test('close() closes both stores even if the flush fails', async () => {
    const failpoints = new FailpointRegistry()
    const node = openStorage(temporaryDirectory(), { failpoints })
    node.saveSync({ hardState: first, entries: commands(1, [1]) })
    node.logStore.defer([{ kind: 'setMeta', key: 'pending', value: Uint8Array.of(1) }])
    using _armed = failpoints.arm('log.close', 'return(ENOSPC)')
    expect(() => node.close()).toThrow()
    expect(() => node.log.lastIndex).toThrow(ClosedError)
    expect(() => node.snapshots.list()).toThrow(SnapshotError)
  })
})

describe('recover()', () => {
  test('returns an empty state for a new store without writing', async () => {
    const node = new MemoryNode()
    expect(await node.recover()).toEqual({
      hardState: undefined,
      lastLogId: { index: 0, term: 0 },
      purgeBoundary: { index: 0, term: 0 },
      applied: { index: 0, term: 0 },
      membership: undefined,
      snapshot: undefined,
      unusable: [],
    })
    expect(node.logStore.nextIndex).toBe(0)
  })

  test('selects the newest usable snapshot and reports newer unusable ones', async () => {
    const directory = temporaryDirectory()
    const node = openStorage(directory)
    node.saveSync({ hardState: first, entries: commands(1, [1, 1, 1]) })
    const older = await publish(node, { index: 1, term: 1 })
    const newer = await publish(node, { index: 2, term: 1 })
    corruptSnapshot(join(directory, 'snapshots', newer.id))
    expect(await node.recover()).toMatchObject({ snapshot: older, unusable: [{ id: newer.id }] })
  })

  test('recovers from an unpurged log if no snapshot is usable', async () => {
    const directory = temporaryDirectory()
    const node = openStorage(directory)
    node.saveSync({ hardState: first, entries: commands(1, [1, 1]) })
    corruptSnapshot(join(directory, 'snapshots', (await publish(node, { index: 2, term: 1 })).id))
    expect(await node.recover()).toMatchObject({ applied: { index: 0, term: 0 }, snapshot: undefined })
  })

  test('rejects a gap before the log, lists the corrupt snapshots, and can be retried', async () => {
    const directory = temporaryDirectory()
    const node = openStorage(directory)
    node.saveSync({ hardState: first, entries: commands(1, [1, 1, 1]) })
    const { id } = await publish(node, { index: 2, term: 1 })
    node.log.purge({ index: 2, term: 1 })
    corruptSnapshot(join(directory, 'snapshots', id))
    const recovery = node.recover()
    await expect(recovery).rejects.toMatchObject({ code: 'HOLDFAST_REPLICA_MISMATCH', kind: 'gap', index: 1 })
    await expect(recovery).rejects.toThrow(`the log begins after 2`)
    await expect(recovery).rejects.toThrow(id)
    const newer = await publish(node, { index: 3, term: 1 })
    expect(await node.recover()).toMatchObject({ snapshot: newer, unusable: [] })
  })

  test('reads no snapshot if the state machine has reached the purge boundary', async () => {
    const node = nodeWith([1, 1, 2], 3)
    await publish(node, { index: 3, term: 2 })
    node.snapshots.verify = () => expect.fail('unexpected snapshot read')
    const membership = { bytes: Uint8Array.of(5) }
    node.attachStateMachine({ durableApplied: () => ({ index: 2, term: 1 }), membership: () => membership })
    node.log.purge({ index: 2, term: 1 })
    expect(await node.recover()).toMatchObject({
      applied: { index: 2, term: 1 },
      membership: membership.bytes,
      snapshot: undefined,
    })
  })

  test('forbids a first state machine from its start on, but not a replacement', async () => {
    const at = (index: number) => ({ durableApplied: () => ({ index, term: 1 }) })
    const node = nodeWith([1, 1], 2)
    const recovery = node.recover()
    expect(() => node.attachStateMachine(at(2))).toThrow('call attachStateMachine() first')
    await recovery
    expect(() => node.attachStateMachine(at(2))).toThrow(InvalidArgumentError)
    expect(() => node.log.purge({ index: 2, term: 1 })).toThrow(PurgeRefusedError)

    const restarted = node.crash()
    restarted.attachStateMachine(at(1))
    await restarted.recover()
    restarted.attachStateMachine(at(2))
    restarted.log.purge({ index: 2, term: 1 })
    expect(restarted.log.purgeBoundary.index).toBe(2)
  })

  test('allows a first state machine after it has failed', async () => {
    const node = nodeWith([1, 1], 2)
    await expect(node.recover({ signal: AbortSignal.abort() })).rejects.toMatchObject({ name: 'AbortError' })
    node.attachStateMachine({ durableApplied: () => ({ index: 2, term: 1 }) })
    expect(await node.recover()).toMatchObject({ applied: { index: 2, term: 1 } })
  })

  test('selects a snapshot if the state machine lags the purge boundary', async () => {
    const node = nodeWith([1, 1, 2], 3)
    const info = await publish(node, { index: 3, term: 2 })
    node.log.purge({ index: 2, term: 1 })
    node.attachStateMachine({ durableApplied: () => ({ index: 1, term: 1 }) })
    expect(await node.recover()).toMatchObject({ applied: { index: 3, term: 2 }, snapshot: info })
  })

  test.each([
    ['term', { index: 2, term: 2 }],
    ['ahead', { index: 4, term: 1 }],
  ])('rejects a state machine that conflicts with the log: %s', async (kind, applied) => {
    const node = nodeWith([1, 1, 1])
    node.attachStateMachine({ durableApplied: () => applied })
    await expect(node.recover()).rejects.toMatchObject({ kind })
  })

  test('does not install a corrupt snapshot to match a state machine that is ahead of the log', async () => {
    const directory = temporaryDirectory()
    const node = openStorage(directory)
    node.saveSync({ hardState: first, entries: commands(1, [1, 1]) })
    corruptSnapshot(join(directory, 'snapshots', (await publish(node, { index: 9, term: 1 })).id))
    node.attachStateMachine({ durableApplied: () => ({ index: 9, term: 1 }) })
    await expect(node.recover()).rejects.toMatchObject({ kind: 'ahead' })
    expect(node.log.lastIndex).toBe(2)
  })

  test('completes an installation interrupted after the state machine was restored', async () => {
    const node = nodeWith([1, 1])
    await publish(node, { index: 9, term: 1 })
    node.attachStateMachine({ durableApplied: () => ({ index: 9, term: 1 }) })
    expect(await node.recover()).toMatchObject({ snapshot: undefined, lastLogId: { index: 9, term: 1 } })
  })

  test('completes an installation interrupted after the snapshot was published', async () => {
    const beyond = nodeWith([1, 1])
    await publish(beyond, { index: 7, term: 1 })
    const found = await beyond.recover()
    expect(found).toMatchObject({ lastLogId: { index: 7, term: 1 }, purgeBoundary: { index: 7, term: 1 } })
    expect(found.hardState?.commit).toBe(7)
    const replacing = nodeWith([1, 2, 2], 1)
    await publish(replacing, { index: 2, term: 1 })
    expect(await replacing.recover()).toMatchObject({ lastLogId: { index: 2, term: 1 } })
  })

  test.each([
    ['whose term exceeds the saved term', { index: 9, term: 5 }],
    ['that conflicts with a committed entry', { index: 2, term: 2 }],
  ])('skips a snapshot %s', async (_, meta) => {
    const node = nodeWith([1, 1, 2], 3)
    await publish(node, meta)
    expect(await node.recover()).toMatchObject({ snapshot: undefined, lastLogId: { index: 3, term: 2 } })
  })

  test('raises the commit index to the snapshot index', async () => {
    const node = nodeWith([1, 1, 1])
    await publish(node, { index: 2, term: 1 })
    expect((await node.crash().recover()).hardState).toEqual({ currentTerm: 1, votedFor: 1, commit: 2 })
  })
})

describe('purge safety', () => {
  test('rejects the installation of an unpublished snapshot', () => {
    const node = nodeWith([1])
    expect(() => node.saveSync({ snapshot: { index: 5, term: 1 } })).toThrow(PurgeRefusedError)
    expect(node.log.purgeBoundary).toEqual({ index: 0, term: 0 })
  })

  test('rejects a purge that neither a snapshot nor the state machine covers', async () => {
    const node = nodeWith([1, 1, 1, 1])
    await publish(node, { index: 2, term: 1 })
    expect(() => node.log.purge({ index: 3, term: 1 })).toThrow(PurgeRefusedError)
    node.attachStateMachine({ durableApplied: () => ({ index: 3, term: 1 }) })
    node.log.purge({ index: 3, term: 1 })
    expect(() => node.log.purge({ index: 4, term: 1 })).toThrow(PurgeRefusedError)
  })
})

/** Changes one byte of a snapshot's data. */
function corruptSnapshot(directory: string): void {
  mkdirSync(directory, { recursive: true })
  const name = join(directory, 'data')
  const bytes = readFileSync(name)
  bytes[0] = (bytes[0] ?? 0) ^ 1
  writeFileSync(name, bytes)
}

test('a null vote is no vote', () => {
  const node = new MemoryNode()
  node.saveSync({ hardState: { currentTerm: 1, votedFor: null } })
  expect(node.hardState).toStrictEqual({ currentTerm: 1, votedFor: undefined })
  node.saveSync({ hardState: { currentTerm: 1, votedFor: 'a' } })
  expect(() => node.saveSync({ hardState: { currentTerm: 1, votedFor: null } })).toThrow(
    HardStateRegressionError,
  )
})

test('a noop needs no data, whatever the codec', () => {
  const codec = {
    encode: (text: string) => Buffer.from(text),
    decode: (bytes: Uint8Array) => Buffer.from(bytes).toString(),
  }
  using storage = new RaftStorage({ log: new MemoryLog(), snapshots: new MemorySnapshotStore() }, { codec })
  const entries = [
    { index: 1, term: 0, kind: 'noop' },
    { index: 2, term: 0, kind: 'noop', tag: 7 },
    { index: 3, term: 0, kind: 'noop', data: '' },
  ] as const
  storage.saveSync({ entries })
  expect(storage.log.entries(1, 4)).toStrictEqual(entries)
  expect(() => storage.log.appendSync([{ index: 4, term: 0, kind: 'command' }])).toThrow('entries[0].data')
})

test('a save that starts inside another does not overwrite its encoded entries', () => {
  const failpoints = new FailpointRegistry()
  const [outer, inner] = [new MemoryNode(new MemoryLog({ failpoints })), nodeWith([1, 1, 1])]
  failpoints.arm('log.commit.before', () => {
    for (const index of [4, 5]) inner.log.appendSync(commands(index, [1]))
  })
  outer.log.appendSync(commands(1, [0, 0]))
  expect(outer.log.entries(1, 3)).toEqual(commands(1, [0, 0]))
})
