import { join } from 'node:path'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { describe, expect, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import {
  CompactedError,
  CorruptionError,
  InvalidArgumentError,
  MemoryLog,
  PurgeRefusedError,
  UnavailableError,
} from '../../../src/api/holdfast.ts'
import { openLmdbLog } from '../../../src/api/lmdb.ts'
import { compareBallots, type PaxosOp, PaxosStorage, zeroBallot } from '../../../src/api/paxos.ts'
import { SnapshotStore } from '../../../src/api/raft.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'
import { accept, attach, leaderSnapshot, open, round, type Storage } from './nodes.ts'

const stopsign = { nextConfig: { configurationId: 1, nodes: [1, 2] } }

const crash = ({ fileSystem }: Storage): Storage =>
  open({ fileSystem: (fileSystem as SimulatedDisk).crash({ unsynced: 'lost' }) })

async function replay(storage: Storage): Promise<string> {
  const { snapshot, replayFrom } = await storage.recover()
  const restored = snapshot ? await text(storage.snapshots.open(snapshot.id)) : ''
  return restored + storage.getEntries(replayFrom, storage.getDecidedIdx()).join('')
}

describe('a trim', () => {
  test('is covered by a snapshot file up to its count, and by the durable state', async () => {
    const storage = accept(open(), 1, 'abcde', 5)
    expect(() => storage.trim(1)).toThrow(PurgeRefusedError)
    await storage.snapshots.write({ index: 2, term: 0 }, Buffer.from('ab'))
    expect(() => storage.trim(3)).toThrow(expect.objectContaining({ index: 3, coveredIndex: 2 }))
    storage.trim(2)
    attach(storage, 4)
    expect(() => storage.trim(5)).toThrow(expect.objectContaining({ index: 5, coveredIndex: 4 }))
    storage.trim(4)
    expect(storage.getSuffix(4)).toEqual(['e'])
  })

  test('is not covered by a file that recovery would ignore', async () => {
    const failpoints = new FailpointRegistry()
    const storage = accept(open({ failpoints }), 1, 'abcde', 3)
    await storage.snapshots.write({ index: 4, term: 0 }, Buffer.from('undecided'))
    const { id } = await storage.snapshots.write({ index: 3, term: 0 }, Buffer.from('corrupt'))
    failpoints.arm('snapshot.read', '1*return')
    await expect(storage.snapshots.verify(id)).rejects.toMatchObject({ kind: 'corrupt' })
    expect(() => storage.trim(3)).toThrow(PurgeRefusedError)
  })

  test('is covered by the snapshot in the log only up to its first index, also after a restart', () => {
    let storage = accept(open(), 1, 'abcde', 5)
    storage.setSnapshot('abc')
    storage.flushSync()
    storage = crash(storage)
    storage.setCompactedIdx(3)
    storage.trim(1)
    storage.flushSync()
    storage = crash(storage)
    storage.trim(3)
    storage.setCompactedIdx(4)
    expect(() => storage.trim(4)).toThrow(PurgeRefusedError)
    storage.setSnapshot('abcd')
    storage.trim(4)
  })

  test('is covered by a snapshot without a recorded index only as far as the log is compacted', () => {
    const log = new MemoryLog()
    accept(new PaxosStorage({ log }, { strict: false }), 1, 'abcde', 5).writeAtomically([
      { kind: 'setSnapshot', snapshot: 'ab' },
      { kind: 'setCompactedIdx', index: 2 },
    ])
    const storage = new PaxosStorage({ log })
    storage.setCompactedIdx(4)
    expect(() => storage.trim(4)).toThrow(PurgeRefusedError)
    storage.trim(2)
  })

  test('needs no cover with allowUncoveredTrims, but only decided entries can go', async () => {
    const storage = accept(open({ allowUncoveredTrims: true }), 1, 'abcde', 3)
    storage.trim(3)
    expect(() => storage.trim(4)).toThrow(InvalidArgumentError)
    await expect(storage.recover()).rejects.toMatchObject({ kind: 'gap' })
  })
})

describe('a jump beyond the end', () => {
  const jump: PaxosOp<string, unknown>[] = [
    { kind: 'setDecidedIdx', index: 9 },
    { kind: 'setCompactedIdx', index: 9 },
  ]

  test('is covered by a snapshot file', async () => {
    const storage = accept(open(), 1, 'abcde', 3)
    expect(() => storage.writeAtomically(jump)).toThrow(PurgeRefusedError)
    await storage.snapshots.write({ index: 9, term: 0 }, Buffer.from('abcxyzxyz'))
    storage.writeAtomically(jump)
    // The entries "d" and "e" are still stored, but they are not the decided ones.
    expect(() => storage.getEntries(3, 4)).toThrow(CompactedError)
    attach(storage, 3)
    expect(await replay(storage)).toBe('abcxyzxyz')
  })

  test('needs no cover with allowUncoveredTrims, if the same write decides that far', () => {
    const storage = accept(open({ allowUncoveredTrims: true }), 1, 'abcde', 3)
    expect(() => storage.setCompactedIdx(9)).toThrow(InvalidArgumentError)
    expect(() => storage.writeAtomically([...jump, { kind: 'setDecidedIdx', index: 8 }])).toThrow(
      InvalidArgumentError,
    )
    expect(storage.nextIndex).toBe(5)
    storage.writeAtomically([...jump, { kind: 'trim', upTo: 9 }])
    storage.appendEntry('j')
    const restarted = crash(storage)
    expect([restarted.getDecidedIdx(), restarted.getSuffix(9)]).toEqual([9, ['j']])
  })

  test('needs neither a cover nor a decision without strict', () => {
    const storage = accept(open({ strict: false }), 1, 'abcde', 3)
    storage.setCompactedIdx(9)
    expect([storage.nextIndex, storage.getDecidedIdx()]).toEqual([9, 3])
  })
})

describe.each<[string, (storage: Storage) => unknown]>([
  ['a compaction', (storage) => storage.compact({ upTo: 3 }, Buffer.from('abc'), { keepPrevious: false })],
  ['an installation', async (storage) => storage.installSnapshot(...(await leaderSnapshot(2, 'abcd')))],
])('after %s has trimmed the log', (_, trim) => {
  /** Returns a node whose snapshot in the log, if it has one, covers one entry. */
  async function trimmed(options: Parameters<typeof open>[0], snapshot: string | undefined) {
    const storage = accept(open(options), 1, 'abc', 3)
    if (snapshot !== undefined)
      storage.writeAtomically([
        { kind: 'setSnapshot', snapshot },
        { kind: 'setCompactedIdx', index: 1 },
      ])
    await trim(storage)
    return storage
  }

  test.each([undefined, 'a'])('getSnapshot() throws instead of returning %s', async (snapshot) => {
    const storage = await trimmed({}, snapshot)
    for (const each of [storage, crash(storage)]) expect(() => each.getSnapshot()).toThrow(CompactedError)
  })

  test('the snapshot in the log is deleted', async () => {
    const storage = crash(await trimmed({}, 'a'))
    expect(storage.logStore.getMeta('holdfast.paxos.snapshot')).toBeUndefined()
    expect(() => storage.setSnapshot(undefined)).not.toThrow()
  })

  test('getSnapshot() does not throw with allowUncoveredTrims', async () => {
    expect((await trimmed({ allowUncoveredTrims: true }, undefined)).getSnapshot()).toBeUndefined()
  })

  test.each([undefined, 'a'])('getSnapshot() still returns %s without strict', async (snapshot) => {
    expect((await trimmed({ strict: false }, snapshot)).getSnapshot()).toBe(snapshot)
  })
})

describe('the snapshot in the log', () => {
  test('stays while a snapshot file covers no more than it does', async () => {
    const storage = accept(open(), 1, 'abc', 3)
    storage.writeAtomically([
      { kind: 'setSnapshot', snapshot: 'ab' },
      { kind: 'setCompactedIdx', index: 2 },
    ])
    await storage.compact({ upTo: 2 }, Buffer.from('ab'), { keepPrevious: false })
    expect([storage.logStore.firstIndex, storage.getSnapshot()]).toEqual([2, 'ab'])
  })

  test('stays if only the attached machine covers the trim that passes it', () => {
    const log = new MemoryLog()
    const storage = accept(new PaxosStorage({ log }), 1, 'abc', 3)
    storage.setSnapshot('a')
    storage.trim(1)
    attach(storage, 3)
    storage.trim(3)
    expect(() => storage.getSnapshot()).toThrow(CompactedError)
    expect(new PaxosStorage({ log }, { strict: false }).getSnapshot()).toBe('a')
  })

  test('is refused once a snapshot file has taken its place', async () => {
    const storage = accept(open(), 1, 'abc', 3)
    storage.setSnapshot('a')
    storage.trim(1)
    await storage.compact({ upTo: 3 }, Buffer.from('abc'))
    expect(storage.getSnapshot()).toBe('a')
    await storage.installSnapshot(...(await leaderSnapshot(2, 'abcd')))
    expect(() => storage.getSnapshot()).toThrow('Call recover()')
    expect(await replay(storage)).toBe('abcd')
  })

  test.each(['compact', 'installSnapshot'])('does not take the index of the file of %s', async (call) => {
    const storage = accept(open(), 1, 'abc', 3)
    storage.setSnapshot('a')
    if (call === 'compact') await storage.compact({ upTo: 3 }, Buffer.from('abc'), { keepPrevious: false })
    else await storage.installSnapshot(...(await leaderSnapshot(2, 'abcd')))
    expect(() => storage.getSnapshot()).toThrow(CompactedError)
  })

  test('is refused if it was stored with an index below the start of the log', () => {
    const storage = accept(open(), 1, 'abc', 3)
    attach(storage, 3)
    storage.trim(3)
    storage.writeAtomically([
      { kind: 'setSnapshot', snapshot: 'a' },
      { kind: 'setCompactedIdx', index: 1 },
    ])
    expect(() => storage.getSnapshot()).toThrow(CompactedError)
  })

  test('is used up by a trim without strict', () => {
    const log = new MemoryLog()
    accept(new PaxosStorage({ log }), 1, 'abc', 3).setSnapshot('a')
    new PaxosStorage({ log }, { strict: false }).trim(1)
    expect(() => new PaxosStorage({ log }).trim(2)).toThrow(PurgeRefusedError)
  })

  test('keeps a known index through a trim without strict', () => {
    const log = new MemoryLog()
    const storage = accept(new PaxosStorage({ log }), 1, 'abc', 3)
    storage.setSnapshot('a')
    storage.trim(1)
    new PaxosStorage({ log }, { strict: false }).trim(3)
    expect(() => storage.getSnapshot()).toThrow(CompactedError)
  })

  test('does not inherit the index of an earlier one from a time with strict', () => {
    const fileSystem = new SimulatedDisk()
    for (const [upTo, strict] of [
      [1, true],
      [2, false],
    ] as const) {
      using storage = accept(open({ fileSystem, strict }), upTo, 'abc', 3)
      storage.setSnapshot(upTo)
      storage.trim(upTo)
    }
    expect(open({ fileSystem }).getSnapshot()).toBe(2)
  })
})

describe('recover', () => {
  test('resumes an attached machine, and raises a decided index that a crash has lost', async () => {
    const before = accept(open(), 1, 'abcde', 1)
    before.setDecidedIdx(4)
    const storage = crash(before)
    attach(storage, 4)
    expect(storage.getDecidedIdx()).toBe(1)
    expect(await storage.recover()).toMatchObject({ snapshot: undefined, replayFrom: 4, unusable: [] })
    expect(storage.getDecidedIdx()).toBe(4)
  })

  test('forbids a first machine from its start on, but not a replacement', async () => {
    const storage = accept(open(), 1, 'abc', 3)
    const recovery = storage.recover()
    expect(() => attach(storage, 2)).toThrow('call attachStateMachine() first')
    await recovery
    expect(() => attach(storage, 2)).toThrow(InvalidArgumentError)
    expect(() => storage.trim(2)).toThrow(PurgeRefusedError)

    const restarted = crash(storage)
    attach(restarted, 1)
    await restarted.recover()
    attach(restarted, 2)
    restarted.trim(2)
    expect(restarted.logStore.firstIndex).toBe(2)
  })

  test('allows a first machine after it has failed', async () => {
    const storage = accept(open({ allowUncoveredTrims: true }), 1, 'abc', 3)
    storage.trim(2)
    await expect(storage.recover()).rejects.toMatchObject({ kind: 'gap' })
    attach(storage, 2)
    expect(await replay(storage)).toBe('c')
  })

  test('allows a first machine afterward without strict', async () => {
    const storage = accept(open({ strict: false }), 1, 'abc', 3)
    await storage.recover()
    attach(storage, 2)
    expect(await replay(storage)).toBe('c')
  })

  test('needs no snapshot store', async () => {
    const storage = accept(new PaxosStorage({ log: new MemoryLog() }), 1, 'abc', 3)
    attach(storage, 2)
    storage.trim(2)
    expect(await replay(storage)).toBe('c')
    await expect(storage.compact({ upTo: 3 }, Buffer.from('abc'))).rejects.toThrow('has no snapshot store')
  })

  test.each([
    [1, 'gap'],
    [4, 'ahead'],
  ])('refuses a state at %i for the entries [2, 3)', async (upTo, kind) => {
    const storage = accept(open(), 1, 'abc', 2)
    attach(storage, 2)
    storage.trim(2)
    attach(storage, upTo)
    await expect(storage.recover()).rejects.toMatchObject({ code: 'HOLDFAST_REPLICA_MISMATCH', kind })
    expect(storage.getDecidedIdx()).toBe(2)
  })

  test('falls back on the previous snapshot', async () => {
    const failpoints = new FailpointRegistry()
    const storage = accept(open({ failpoints }), 1, 'abcde', 5)
    for (const upTo of [1, 2, 4]) await storage.compact({ upTo }, Buffer.from('abcde'.slice(0, upTo)))
    expect([storage.logStore.firstIndex, storage.getCompactedIdx()]).toEqual([2, 2])
    failpoints.arm('snapshot.read', '1*return')
    expect(await storage.recover()).toMatchObject({ snapshot: { upTo: 2 }, replayFrom: 2, unusable: [{}] })
    expect(storage.newestSnapshot()?.upTo).toBe(2)
  })

  test('does not advise a rebuild while the log has a snapshot of its own', async () => {
    const storage = accept(open(), 1, 'abc', 3)
    storage.setSnapshot('ab')
    storage.trim(2)
    await expect(storage.recover()).rejects.toThrow('Restore getSnapshot() yourself')
  })

  test.each<PaxosOp<string, unknown>>([
    { kind: 'setAcceptedRound', ballot: round(1) },
    { kind: 'setDecidedIdx', index: 1 },
  ])('finds that the writes before $kind are lost', async (op) => {
    const log = new MemoryLog()
    new PaxosStorage<string>({ log }, { strict: false }).writeAtomically([op])
    await expect(new PaxosStorage({ log }).recover()).rejects.toThrow(CorruptionError)
  })

  test('returns the members, and refuses to go without them', async () => {
    const storage = accept(open(), 1, 'abc', 3)
    const membership = Uint8Array.of(1, 2, 3)
    await storage.compact({ upTo: 2, membership }, Buffer.from('ab'))
    expect((await storage.recover()).membership).toEqual(membership)
    await expect(storage.compact({ upTo: 3 }, Buffer.from('abc'))).rejects.toMatchObject({
      argument: 'membership',
    })
    const restarted = crash(storage)
    attach(restarted, 3)
    await expect(restarted.recover()).rejects.toMatchObject({ argument: 'stateMachine.membership' })
    restarted.attachStateMachine({
      durableApplied: () => ({ upTo: 3 }),
      membership: () => ({ bytes: membership }),
    })
    expect((await restarted.recover()).membership).toEqual(membership)
  })
})

test('every call refuses an `index`, and closes its source', async () => {
  const storage = accept(open(), 1, 'abc', 3)
  const [{ upTo: _, ...others }] = await leaderSnapshot(2, 'abcd')
  const [first, second] = [Readable.from([]), Readable.from([])]
  const advice = 'Pass "upTo", the number of entries'
  await expect(storage.compact({ index: 2, term: 0 } as never, first)).rejects.toThrow(advice)
  await expect(storage.installSnapshot({ ...others, index: 3 } as never, second)).rejects.toThrow(advice)
  expect([first.destroyed, second.destroyed]).toEqual([true, true])
  storage.attachStateMachine({ durableApplied: () => ({ index: 2 }) as never })
  await expect(storage.recover()).rejects.toThrow(advice)
  expect(() => storage.trim(2)).toThrow(advice)
})

test('compact refuses entries that are not decided, and a stop sign', async () => {
  const storage = accept(open(), 1, 'abc', 2)
  await expect(storage.compact({ upTo: 3 }, Buffer.from('abc'))).rejects.toThrow('only 2 are decided')
  storage.setStopsign(stopsign)
  storage.setDecidedIdx(4)
  await expect(storage.compact({ upTo: 4 }, Buffer.from('abc'))).rejects.toThrow(UnavailableError)
  expect(storage.snapshots.list()).toEqual([])
})

describe('installSnapshot', () => {
  test.each(['sha256', 'ballot', 'upTo'])('requires %s', async (field) => {
    const storage = open()
    const [info, data] = await leaderSnapshot(2, 'abc')
    await expect(storage.installSnapshot({ ...info, [field]: undefined }, data)).rejects.toThrow(
      InvalidArgumentError,
    )
    expect([storage.snapshots.list(), storage.getPromise()]).toEqual([[], undefined])
  })

  test('changes nothing if the node has decided all of the snapshot', async () => {
    const storage = accept(open(), 1, 'abcd', 3)
    expect(await storage.installSnapshot(...(await leaderSnapshot(2, 'abc')))).toBeUndefined()
    expect([storage.snapshots.list(), storage.getPromise(), storage.getSuffix(0).length]).toEqual([
      [],
      round(1),
      4,
    ])
  })

  test.each(['abc', 'abcd'])(
    'of %s passes a decided stop sign only in a later configuration',
    async (letters) => {
      const storage = accept(open(), 1, 'ab', 2)
      storage.setStopsign(stopsign)
      storage.setDecidedIdx(3)
      const [info, data] = await leaderSnapshot(2, letters)
      await expect(storage.installSnapshot(info, data)).rejects.toThrow('stop sign at index 2')
      expect(storage.snapshots.list()).toEqual([])
      await storage.installSnapshot({ ...info, ballot: { ...info.ballot, configId: 1 } }, data)
      expect([storage.getStopsign(), await replay(storage)]).toEqual([undefined, letters])
    },
  )

  describe('of a later configuration than the accepted round, followed by its stop sign', () => {
    const ballot = { ...round(1), configId: 1 }
    const erase = (promised: typeof ballot): PaxosOp<string, unknown>[] => [
      { kind: 'setPromise', ballot: promised },
      { kind: 'setStopsign', stopsign: undefined },
      { kind: 'appendEntry', entry: 'x' },
    ]
    async function stopped(strict: boolean): Promise<Storage> {
      const storage = accept(open({ strict }), 1, 'a', 1)
      const [info, data] = await leaderSnapshot(1, 'abc')
      await storage.installSnapshot({ ...info, ballot }, data)
      storage.writeAtomically([
        { kind: 'setStopsign', stopsign: { nextConfig: { configurationId: 2, nodes: [1, 2] } } },
        { kind: 'setDecidedIdx', index: 4 },
      ])
      return storage
    }

    test('keeps that stop sign until the configuration that it names', async () => {
      const storage = await stopped(true)
      expect(() => storage.writeAtomically(erase(ballot))).toThrow('a configId above 1')
      storage.setAcceptedRound(ballot)
      storage.writeAtomically(erase({ ...ballot, configId: 2 }))
      expect(storage.getSuffix(3)).toEqual(['x'])
    })

    test('does not protect that stop sign without strict', async () => {
      const storage = await stopped(false)
      storage.writeAtomically(erase(ballot))
      expect(storage.getSuffix(3)).toEqual(['x'])
    })
  })

  test('lets an election right afterward find the entries that the snapshot lacks', async () => {
    // Round 1 has chosen "abcd" on the voter and the leader. The leader then began round 2, and has compacted "ab".
    const voter = accept(open(), 1, 'abcd', 0)
    const follower = open()
    await follower.installSnapshot(...(await leaderSnapshot(2, 'ab')))
    // The leader fails before it has sent the rest. The other two are a quorum for round 3.
    const promises = [crash(follower), voter].map((storage) => {
      storage.setPromise(round(3))
      return { round: storage.getAcceptedRound() ?? zeroBallot, suffix: storage.getSuffix(2) }
    })
    const [best] = promises.sort(
      (a, b) => compareBallots(b.round, a.round) || b.suffix.length - a.suffix.length,
    )
    expect(best?.suffix).toEqual(['c', 'd'])
  })
})

test('a node on LMDB compacts, installs and recovers for many rounds, and keeps two snapshots', async () => {
  const directory = fastDirectory()
  let letters = ''
  for (let n = 1; n <= 12; n++) {
    const log = openLmdbLog(join(directory, 'log'), { create: n === 1 })
    const storage: Storage = new PaxosStorage({
      log,
      snapshots: SnapshotStore.open(join(directory, 'snapshots')),
    })
    expect(await replay(storage)).toBe(letters)
    letters += 'abc'
    if (n % 3 === 0) {
      const installed = await storage.installSnapshot(...(await leaderSnapshot(n, letters)))
      expect(installed).toMatchObject({ upTo: letters.length, control: Uint8Array.of(7) })
    } else
      await accept(storage, n, letters, letters.length).compact(
        { upTo: letters.length },
        Buffer.from(letters),
      )
    expect(storage.snapshots.list().length).toBe(Math.min(n, 2))
    expect(storage.getLogLen()).toBe(n % 3 === 0 ? 0 : 3)
    storage.abort()
  }
})
