import { describe, expect, test } from 'vitest'
import {
  CompactedError,
  InvalidArgumentError,
  LogGapError,
  UnavailableError,
} from '../../../src/base/index.ts'
import { entryOverheadBytes } from '../../../src/storage/raft/entry.ts'
import { asDEngineStorage, asEtcdRaftStorage } from '../../../src/storage/raft/index.ts'
import { commands, MemoryNode, nodeWith, publish } from './fixtures.ts'

describe('asEtcdRaftStorage()', () => {
  const noMembership = { membership: undefined }

  test.each([[undefined], [Promise.resolve(noMembership)], [{ recovery: noMembership }]])(
    'refuses %o as its recovery',
    (recovery) => {
      expect(() => asEtcdRaftStorage(nodeWith([1]), recovery as never)).toThrow('Invalid recovery')
    },
  )

  test('returns zero values and an empty membership for a new store', async () => {
    const node = new MemoryNode()
    const etcd = asEtcdRaftStorage(node, await node.recover())
    expect(etcd.initialState()).toEqual({
      hardState: { term: 0, vote: 0, commit: 0 },
      confState: new Uint8Array(),
    })
    expect([etcd.firstIndex(), etcd.lastIndex(), etcd.term(0)]).toEqual([1, 0, 0])
    expect(etcd.snapshot()).toEqual({
      metadata: { index: 0, term: 0, confState: new Uint8Array() },
      open: undefined,
    })
  })

  test('returns the saved hard state and the decoded membership at the applied index', async () => {
    const node = nodeWith([1, 4], 2)
    node.attachStateMachine({
      durableApplied: () => ({ index: 1, term: 1 }),
      membership: () => ({ bytes: text('1,2') }),
    })
    await publish(node, { index: 2, term: 4, membership: text('1,2,3') }, 'the state')
    const confState = (bytes: Uint8Array | undefined): string => new TextDecoder().decode(bytes)
    const etcd = asEtcdRaftStorage(node, await node.recover(), { confState })
    expect(etcd.initialState()).toEqual({ hardState: { term: 4, vote: 1, commit: 2 }, confState: '1,2' })
    const { metadata, open } = etcd.snapshot()
    expect(metadata).toEqual({ index: 2, term: 4, confState: '1,2,3' })
    const chunks: Buffer[] = []
    for await (const chunk of open?.() ?? []) chunks.push(chunk)
    expect(Buffer.concat(chunks).toString()).toBe('the state')
  })

  test('snapshot() throws while the newest snapshot predates the last membership change', async () => {
    const node = nodeWith([1, 1])
    let changedAt = 2
    const etcd = asEtcdRaftStorage(node, noMembership, { membershipIndex: () => changedAt })
    await publish(node, { index: 1, term: 1 })
    expect(() => etcd.snapshot()).toThrow(UnavailableError)
    changedAt = 1
    expect(etcd.snapshot().metadata.index).toBe(1)
  })

  test('snapshot() throws while no snapshot covers the purged entries', async () => {
    const node = nodeWith([1, 1, 1], 3)
    const etcd = asEtcdRaftStorage(node, noMembership)
    await publish(node, { index: 1, term: 1 })
    node.attachStateMachine({ durableApplied: () => ({ index: 2, term: 1 }) })
    node.log.purge({ index: 2, term: 1 })
    expect(() => etcd.snapshot()).toThrow(UnavailableError)
    await publish(node, { index: 2, term: 1 })
    expect(etcd.snapshot().metadata.index).toBe(2)
  })

  test('term() and entries() throw for compacted and unavailable indexes', async () => {
    const node = nodeWith([1, 2, 3, 4, 5])
    await publish(node, { index: 3, term: 3 })
    node.log.purge({ index: 3, term: 3 })
    const etcd = asEtcdRaftStorage(node, noMembership)
    expect([etcd.firstIndex(), etcd.lastIndex(), etcd.term(3), etcd.term(5)]).toEqual([4, 5, 3, 5])
    expect(() => etcd.term(2)).toThrow(CompactedError)
    expect(() => etcd.term(6)).toThrow(UnavailableError)
    for (const low of [0, 2, 3]) expect(() => etcd.entries(low, 5), `${low}`).toThrow(CompactedError)
    expect(() => etcd.entries(4, 7)).toThrow(UnavailableError)
    expect(etcd.entries(4, 6).map(({ term }) => term)).toEqual([4, 5])
  })

  test('entries() respects maxSize but returns at least one entry', () => {
    const etcd = asEtcdRaftStorage(nodeWith([3, 4, 5, 6]), noMembership)
    const size = entryOverheadBytes + 1
    const counts = [0, size, 2 * size + size / 2, 3 * size - 1, 3 * size, undefined].map(
      (maxSize) => etcd.entries(2, 5, maxSize).length,
    )
    expect(counts).toEqual([1, 1, 2, 2, 3, 3])
  })
})

describe('asDEngineStorage()', () => {
  test('returns empty results for a new store', () => {
    const engine = asDEngineStorage(new MemoryNode())
    expect([engine.lastIndex(), engine.loadPurgeBoundary(), engine.loadHardState()]).toEqual([
      0,
      undefined,
      undefined,
    ])
    expect([engine.entry(1), engine.getEntries(1, 10), engine.isWriteDurable()]).toEqual([
      undefined,
      [],
      true,
    ])
    engine.persistEntries([])
    engine.purge({ index: 0, term: 0 })
    engine.flush()
    expect(engine.lastIndex()).toBe(0)
  })

  test('getEntries() clamps an inclusive range to the available entries', async () => {
    const node = nodeWith([1, 1, 1, 1, 1])
    const engine = asDEngineStorage(node)
    await publish(node, { index: 2, term: 1 })
    engine.purge({ index: 2, term: 1 })
    const indexes = (from: number, through: number): number[] =>
      engine.getEntries(from, through).map(({ index }) => index)
    expect([
      indexes(3, 4),
      indexes(1, 100),
      indexes(5, 5),
      indexes(1, 2),
      indexes(6, 9),
      indexes(4, 3),
    ]).toEqual([[3, 4], [3, 4, 5], [5], [], [], []])
    expect([engine.entry(2), engine.entry(3)?.index, engine.entry(6)]).toEqual([undefined, 3, undefined])
    expect(() => engine.getEntries(-1, 3)).toThrow(InvalidArgumentError)
  })

  test('truncate() and replaceRange() remove the suffix even if the terms match', () => {
    const engine = asDEngineStorage(nodeWith([1, 1, 1, 1, 1]))
    engine.truncate(5)
    expect(engine.lastIndex()).toBe(4)
    engine.replaceRange(2, commands(2, [1]))
    expect([engine.lastIndex(), engine.entry(3)]).toEqual([2, undefined])
    engine.replaceRange(2, [])
    expect(engine.lastIndex()).toBe(1)
    expect(() => engine.replaceRange(5, commands(5, [1]))).toThrow(LogGapError)
  })

  test('purging everything keeps the last index and the boundary', async () => {
    const node = nodeWith([1, 2, 3])
    await publish(node, { index: 3, term: 3 })
    const engine = asDEngineStorage(node)
    engine.purge({ index: 3, term: 3 })
    expect([engine.lastIndex(), engine.loadPurgeBoundary()]).toEqual([3, { index: 3, term: 3 }])
  })

  test('reset() clears only an uncommitted log, and keeps the hard state', () => {
    const engine = asDEngineStorage(nodeWith([1, 2]))
    engine.reset()
    expect([engine.lastIndex(), engine.loadHardState()]).toEqual([0, { currentTerm: 2, votedFor: 1 }])
    const committed = asDEngineStorage(nodeWith([1, 2], 1))
    expect(() => committed.reset()).toThrow(InvalidArgumentError)
  })
})

function text(value: string): Uint8Array {
  return new TextEncoder().encode(value)
}
