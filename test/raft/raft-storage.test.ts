import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import {
  CompactedError,
  InvalidArgumentError,
  LogClosedError,
  LogLockedError,
  LogNotFoundError,
  PurgeRefusedError,
  SnapshotError,
  UnavailableError,
  WriteFailedError,
} from '../../src/base/index.ts'
import { openLog } from '../../src/log/index.ts'
import { RaftStorage, type RaftStorageOptions } from '../../src/raft/index.ts'
import { temporaryDirectory } from '../temporary-directory.ts'
import { commands, MemoryNode, nodeWith, publish } from './node-directory.ts'

function opened(directory: string, options: RaftStorageOptions<Uint8Array> = {}): RaftStorage {
  const storage = RaftStorage.open(directory, { create: true, ...options })
  onTestFinished(() => storage.abandon())
  return storage
}

const first = { currentTerm: 1, votedFor: 'me' }

describe('RaftStorage.open()', () => {
  test('keeps log, hard state and snapshots in one directory, across reopening', async () => {
    const directory = join(temporaryDirectory(), 'node')
    const node = opened(directory)
    node.saveSync({ hardState: { currentTerm: 2, votedFor: 'me' }, entries: commands(1, [1, 2, 2]) })
    const info = await publish(node, { index: 2, term: 2, membership: Uint8Array.of(7) })
    node.log.purge({ index: 2, term: 2 })
    node.close()
    expect(readdirSync(directory)).toContain('snapshots')
    expect(await opened(directory, { create: false }).recover()).toEqual({
      hardState: { currentTerm: 2, votedFor: 'me', commit: 2 },
      lastLogId: { index: 3, term: 2 },
      purgeBoundary: { index: 2, term: 2 },
      applied: { index: 2, term: 2 },
      membership: Uint8Array.of(7),
      snapshot: info,
      unusable: [],
    })
  })

  test('creates storage only when it is told to, or where a log was created', () => {
    const directory = temporaryDirectory()
    expect(() => RaftStorage.open(directory)).toThrow(LogNotFoundError)
    openLog(directory, { create: true }).close()
    RaftStorage.open(directory).close()
  })

  test('refuses a second owner, and lets one in after close()', () => {
    const directory = temporaryDirectory()
    const node = opened(directory)
    expect(() => RaftStorage.open(directory)).toThrow(LogLockedError)
    node.close()
    node.close()
    opened(directory)
  })

  test('gives up the log when the snapshots do not open', () => {
    const directory = temporaryDirectory()
    writeFileSync(join(directory, 'snapshots'), 'a file where a directory should be')
    expect(() => RaftStorage.open(directory, { create: true })).toThrow()
    openLog(directory).close()
  })

  test('gives up the log when another engine has written it', () => {
    const directory = temporaryDirectory()
    const log = openLog(directory, { create: true })
    log.commit([{ kind: 'append', entries: [new Uint8Array(3)] }])
    log.close()
    expect(() => RaftStorage.open(directory)).toThrow(InvalidArgumentError)
    openLog(directory).close()
  })

  test.each([undefined, '', 5])('refuses %j for a directory', (directory) => {
    expect(() => RaftStorage.open(directory as string)).toThrow(InvalidArgumentError)
  })

  test('passes name, failpoints and observer on to each part', () => {
    const failpoints = new FailpointRegistry()
    const told: string[] = []
    const observer = { onWrite: (event: { log: string; operation: string }) => told.push(event.operation) }
    const node = opened(temporaryDirectory(), { name: 'node-7', failpoints, observer })
    expect(node.log.name).toBe('node-7')
    node.saveSync({ hardState: first, entries: commands(1, [1]) })
    expect(told).toEqual(['save'])
    const sites = failpoints.sites().map(({ name }) => name)
    expect(sites).toEqual(expect.arrayContaining(['log.commit.before', 'raft.append', 'snapshot.create']))
  })

  test('takes values instead of bytes by a codec', () => {
    const codec = {
      encode: (value: { n: number }) => new TextEncoder().encode(String(value.n)),
      decode: (bytes: Uint8Array) => ({ n: Number(new TextDecoder().decode(bytes)) }),
    }
    using node = RaftStorage.open<{ n: number }>(temporaryDirectory(), { codec, create: true })
    node.log.append([{ index: 1, term: 0, kind: 'command', data: { n: 42 } }])
    expect(node.log.entry(1).data).toEqual({ n: 42 })
  })
})

describe('save()', () => {
  test('is visible at once, and durable when it resolves', async () => {
    const node = new MemoryNode()
    const saved = node.save({ hardState: first, entries: commands(1, [1, 1]) })
    expect([node.log.lastIndex, node.hardState.load()]).toEqual([2, first])
    await saved
    expect(node.durable).toEqual({ index: 2, term: 1 })
    expect(node.crash().log.lastIndex).toBe(2)
  })

  test('stores hard state, snapshot and the entries behind it in one commit', async () => {
    const writes: number[] = []
    const node = new MemoryNode()
    await publish(node, { index: 9, term: 3 })
    const { commit } = node.log.log
    node.log.log.commit = (ops, operation) => {
      writes.push(ops.length)
      commit.call(node.log.log, ops, operation)
    }
    const hardState = { currentTerm: 4, votedFor: 2, commit: 10 }
    node.saveSync({ hardState, snapshot: { index: 9, term: 3 }, entries: commands(10, [3, 4]) })
    expect(writes).toHaveLength(1)
    expect(node.log.purgeBoundary).toEqual({ index: 9, term: 3 })
    expect(node.log.lastLogId).toEqual({ index: 11, term: 4 })
    expect(node.crash().hardState.load()).toEqual(hardState)
  })

  test('rejects what saveSync() throws, and leaves nothing', async () => {
    const node = nodeWith([1, 1])
    const changes = { hardState: { currentTerm: 1, votedFor: 9 }, entries: commands(3, [1]) }
    await expect(node.save(changes)).rejects.toMatchObject({ code: 'HOLDFAST_HARD_STATE_REGRESSION' })
    expect(() => node.saveSync(changes)).toThrow()
    expect(node.log.lastIndex).toBe(2)
  })

  test('of what is there already is not done before that is durable', async () => {
    const node = new MemoryNode()
    const { log } = node.log
    let flush = (): void => undefined
    const operations: string[] = []
    log.write = (ops) => {
      log.defer(ops as [])
      return new Promise((resolve) => {
        flush = resolve
      })
    }
    const { commit } = log
    log.commit = (ops, operation = '') => {
      operations.push(operation)
      commit.call(log, ops, operation)
    }
    const saving = node.save({ hardState: first })
    node.hardState.save(first)
    expect(operations).toEqual(['save_hard_state'])
    flush()
    await saving
    node.hardState.save(first)
    expect(operations).toHaveLength(1)
  })

  test('holds up no purge, which waits for no disk either', async () => {
    const node = nodeWith([1, 1, 1])
    await publish(node, { index: 2, term: 1 })
    const commit = vi.spyOn(node.log.log, 'commit')
    const saving = node.save({ entries: commands(4, [1]) })
    node.log.purge({ index: 2, term: 1 })
    node.log.purge({ index: 2, term: 1 })
    expect(node.log.purgeBoundary.index).toBe(2)
    expect(commit).not.toHaveBeenCalled()
    await saving
  })

  test('rejects with the failure that has poisoned the log, and leaves no other rejection behind', async () => {
    const failpoints = new FailpointRegistry({ seed: 1 })
    const storage = opened(temporaryDirectory(), { failpoints })
    failpoints.arm('log.commit.before', () => ({ value: 'EIO' }))
    await expect(storage.save({ hardState: first })).rejects.toBeInstanceOf(WriteFailedError)
  })
})

describe('close() and abandon()', () => {
  test('close() makes durable what was deferred, and a crash drops it', async () => {
    const directory = temporaryDirectory()
    const node = opened(directory)
    node.saveSync({ hardState: first, entries: commands(1, [1, 1, 1]) })
    await publish(node, { index: 2, term: 1 })
    node.log.purge({ index: 1, term: 1 })
    node.close()
    const next = opened(directory)
    next.log.purge({ index: 2, term: 1 })
    next.abandon()
    expect(opened(directory).log.purgeBoundary).toEqual({ index: 1, term: 1 })
  })

  test('refuse everything afterwards', async () => {
    const node = nodeWith([1])
    node.close()
    expect(() => node.log.append([])).toThrow(LogClosedError)
    expect(() => node.flush()).toThrow(LogClosedError)
    expect(() => node.snapshots.list()).toThrow(SnapshotError)
    expect(() => node.createSnapshot({ index: 1, term: 1 })).toThrow(LogClosedError)
    await expect(node.recover()).rejects.toThrow(LogClosedError)
  })

  test('close() closes the log also when its flush fails', async () => {
    const failpoints = new FailpointRegistry()
    const node = opened(temporaryDirectory(), { failpoints })
    node.saveSync({ hardState: first, entries: commands(1, [1]) })
    node.hardState.save({ ...first, commit: 1 })
    using _armed = failpoints.arm('log.close', 'return(ENOSPC)')
    expect(() => node.close()).toThrow()
    expect(() => node.log.lastIndex).toThrow(LogClosedError)
    expect(() => node.snapshots.list()).toThrow(SnapshotError)
  })
})

describe('recover()', () => {
  test('finds nothing in fresh storage, and writes nothing', async () => {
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
    expect(node.log.log.nextIndex).toBe(0)
  })

  test('begins with the newest snapshot that can be used, and names newer ones', async () => {
    const directory = temporaryDirectory()
    const node = opened(directory)
    node.saveSync({ hardState: first, entries: commands(1, [1, 1, 1]) })
    const older = await publish(node, { index: 1, term: 1 })
    const newer = await publish(node, { index: 2, term: 1 })
    damage(join(directory, 'snapshots', newer.id))
    expect(await node.recover()).toMatchObject({ snapshot: older, unusable: [{ id: newer.id }] })
  })

  test('begins with the log alone when no snapshot can be used and none is needed', async () => {
    const directory = temporaryDirectory()
    const node = opened(directory)
    node.saveSync({ hardState: first, entries: commands(1, [1, 1]) })
    damage(join(directory, 'snapshots', (await publish(node, { index: 2, term: 1 })).id))
    expect(await node.recover()).toMatchObject({ applied: { index: 0, term: 0 }, snapshot: undefined })
  })

  test('refuses a log that begins after what any snapshot has, names those that are damaged, and stays usable', async () => {
    const directory = temporaryDirectory()
    const node = opened(directory)
    node.saveSync({ hardState: first, entries: commands(1, [1, 1, 1]) })
    const { id } = await publish(node, { index: 2, term: 1 })
    node.log.purge({ index: 2, term: 1 })
    damage(join(directory, 'snapshots', id))
    const refused = node.recover()
    await expect(refused).rejects.toMatchObject({ code: 'HOLDFAST_REPLICA_MISMATCH', kind: 'gap', index: 1 })
    await expect(refused).rejects.toThrow(`the log begins after 2`)
    await expect(refused).rejects.toThrow(id)
    const newer = await publish(node, { index: 3, term: 1 })
    expect(await node.recover()).toMatchObject({ snapshot: newer, unusable: [] })
  })

  test('needs no snapshot where a durable state reaches the log, and reads none', async () => {
    const node = nodeWith([1, 1, 2], 3)
    await publish(node, { index: 3, term: 2 })
    node.snapshots.verify = () => expect.fail('a snapshot is read')
    const membership = { bytes: Uint8Array.of(5) }
    node.state = { durableApplied: () => ({ index: 2, term: 1 }), membership: () => membership }
    node.log.purge({ index: 2, term: 1 })
    expect(await node.recover()).toMatchObject({
      applied: { index: 2, term: 1 },
      membership: membership.bytes,
      snapshot: undefined,
    })
  })

  test('begins with a snapshot where the durable state ends before the log', async () => {
    const node = nodeWith([1, 1, 2], 3)
    const info = await publish(node, { index: 3, term: 2 })
    node.log.purge({ index: 2, term: 1 })
    node.state = { durableApplied: () => ({ index: 1, term: 1 }) }
    expect(await node.recover()).toMatchObject({ applied: { index: 3, term: 2 }, snapshot: info })
  })

  test.each([
    ['term', { index: 2, term: 2 }],
    ['ahead', { index: 4, term: 1 }],
  ])('refuses a durable state that contradicts the log: %s', async (kind, applied) => {
    const node = nodeWith([1, 1, 1])
    node.state = { durableApplied: () => applied }
    await expect(node.recover()).rejects.toMatchObject({ kind })
  })

  test('tells the log of a snapshot that a durable state was installed from before a crash', async () => {
    const node = nodeWith([1, 1])
    await publish(node, { index: 9, term: 1 })
    node.state = { durableApplied: () => ({ index: 9, term: 1 }) }
    expect(await node.recover()).toMatchObject({ snapshot: undefined, lastLogId: { index: 9, term: 1 } })
  })

  test('tells the log of a leader’s snapshot that it was not told of before a crash', async () => {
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
    ['of a term that was not taken on', { index: 9, term: 5 }],
    ['that contradicts what is committed', { index: 2, term: 2 }],
  ])('passes over a snapshot %s', async (_, meta) => {
    const node = nodeWith([1, 1, 2], 3)
    await publish(node, meta)
    expect(await node.recover()).toMatchObject({ snapshot: undefined, lastLogId: { index: 3, term: 2 } })
  })

  test('answers the greatest commit index that anything proves', async () => {
    const node = nodeWith([1, 1, 1])
    await publish(node, { index: 2, term: 1 })
    expect((await node.crash().recover()).hardState).toEqual({ currentTerm: 1, votedFor: 1, commit: 2 })
  })
})

describe('createSnapshot()', () => {
  test('begins a snapshot of an entry that the log has, also at the boundary', async () => {
    const node = nodeWith([1, 1, 2])
    await publish(node, { index: 1, term: 1 })
    node.log.purge({ index: 1, term: 1 })
    for (const meta of [
      { index: 1, term: 1 },
      { index: 3, term: 2 },
    ]) {
      const writer = node.createSnapshot(meta)
      writer.end('x')
      expect(await writer.finish()).toMatchObject(meta)
    }
  })

  test('refuses a term that contradicts the log, an index beyond its end, and one that was purged', async () => {
    const node = nodeWith([1, 1, 2])
    await publish(node, { index: 2, term: 1 })
    node.log.purge({ index: 2, term: 1 })
    expect(() => node.createSnapshot({ index: 3, term: 1 })).toThrow(SnapshotError)
    expect(() => node.createSnapshot({ index: 4, term: 2 })).toThrow(UnavailableError)
    expect(() => node.createSnapshot({ index: 1, term: 1 })).toThrow(CompactedError)
    for (const meta of [undefined, null, 5, {}, { index: -1, term: 1 }])
      expect(() => node.createSnapshot(meta as never)).toThrow(InvalidArgumentError)
    expect(node.snapshots.list()).toHaveLength(1)
  })
})

describe('a snapshot that is not there', () => {
  test('nothing is purged for it', () => {
    const node = nodeWith([1])
    expect(() => node.saveSync({ snapshot: { index: 5, term: 1 } })).toThrow(PurgeRefusedError)
    expect(node.log.purgeBoundary).toEqual({ index: 0, term: 0 })
  })

  test('purge() goes no further than a snapshot or a durable state', async () => {
    const node = nodeWith([1, 1, 1, 1])
    await publish(node, { index: 2, term: 1 })
    expect(() => node.log.purge({ index: 3, term: 1 })).toThrow(PurgeRefusedError)
    node.state = { durableApplied: () => ({ index: 3, term: 1 }) }
    node.log.purge({ index: 3, term: 1 })
    expect(() => node.log.purge({ index: 4, term: 1 })).toThrow(PurgeRefusedError)
  })
})

/** Changes one byte of a snapshot's data. */
function damage(directory: string): void {
  mkdirSync(directory, { recursive: true })
  const name = join(directory, 'data')
  const bytes = readFileSync(name)
  bytes[0] = (bytes[0] ?? 0) ^ 1
  writeFileSync(name, bytes)
}
