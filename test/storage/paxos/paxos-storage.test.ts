import { setImmediate } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import {
  type Ballot,
  compareBallots,
  type PaxosOp,
  PaxosStorage,
  type PaxosStorageOptions,
  zeroBallot,
} from '../../../src/api/paxos.ts'
import type { Codec } from '../../../src/base/codec/index.ts'
import { CompactedError, InvalidArgumentError, WriteFailedError } from '../../../src/base/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { type LogStore, MemoryLog, openLog, SharedJournal } from '../../../src/storage/log/index.ts'
import { openLmdbLog } from '../../../src/storage/log/lmdb/index.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'
import { errorOf } from '../../support/thrown-by.ts'
import { MemoryNode } from '../raft/fixtures.ts'

const round = (n: number): Ballot => ({ configId: 1, n, priority: 0, pid: 1 })
const stopsign = { nextConfig: { configurationId: 2, nodes: [1, 2] } }

/** Creates a store in round 2 with five entries, three of them decided. */
function storageWith(
  log: LogStore = new MemoryLog(),
  options: PaxosStorageOptions<string, unknown> = {},
): PaxosStorage<string> {
  const storage = new PaxosStorage<string>({ log }, options)
  storage.setPromise(round(2))
  storage.setAcceptedRound(round(2))
  storage.appendEntries(['a', 'b', 'c', 'd', 'e'])
  storage.setDecidedIdx(3)
  return storage
}

test('rejects a log written by another engine', () => {
  const paxosLog = new MemoryLog()
  new PaxosStorage({ log: paxosLog }).setPromise(round(2))
  expect(() => new MemoryNode(paxosLog)).toThrow(/it belongs to a Paxos node/)
  const raftLog = new MemoryLog()
  new MemoryNode(raftLog).saveSync({ hardState: { currentTerm: 1, votedFor: 'a' } })
  expect(() => new PaxosStorage({ log: raftLog })).toThrow(/it belongs to a Raft node/)
})

test.each<[string, (storage: PaxosStorage<string>) => void, RegExp]>([
  [
    'lowers the promise',
    (storage) => storage.setPromise(round(1)),
    /promise round .* n 1 .* after round .* n 2/,
  ],
  [
    'lowers the accepted round',
    (storage) => storage.setAcceptedRound(round(1)),
    /accept round .* n 1 .* after round .* n 2/,
  ],
  [
    'accepts in a round that was not promised',
    (storage) => storage.setAcceptedRound(round(3)),
    /in round .* n 3 .* highest round promised is .* n 2/,
  ],
  [
    'replaces a decided entry',
    (storage) => storage.appendOnPrefix(2, ['x']),
    /at or above index 2 .* before index 3 is decided/,
  ],
  [
    'lowers the decided index',
    (storage) => storage.setDecidedIdx(2),
    /lower the decided index .* from 3 to 2/,
  ],
  [
    'decides past the accepted index',
    (storage) => storage.setDecidedIdx(6),
    /decided index 6 .* accepted index is 5/,
  ],
])('rejects a call that %s, leaving the state unchanged', (_, violate, message) => {
  const storage = storageWith()
  expect(() => violate(storage)).toThrow(InvalidArgumentError)
  expect(() => violate(storage)).toThrow(message)
  expect([storage.getPromise(), storage.getAcceptedRound(), storage.getDecidedIdx()]).toEqual([
    round(2),
    round(2),
    3,
  ])
  expect(storage.getEntries(0, 5)).toEqual(['a', 'b', 'c', 'd', 'e'])
})

type Op = PaxosOp<string, unknown>
const snapshotAt = (index: number): Op[] => [
  { kind: 'setSnapshot', snapshot: index },
  { kind: 'setCompactedIdx', index },
  { kind: 'trim', upTo: index },
]
const decideStopsign: Op[] = [
  { kind: 'setStopsign', stopsign },
  { kind: 'setDecidedIdx', index: 6 },
]

test.each<[string, before: Op[], refused: Op[], RegExp]>([
  ['an older snapshot', snapshotAt(8), snapshotAt(4), /lower the compacted index .* from 8 to 4/],
  [
    'clearing a needed snapshot',
    snapshotAt(2),
    [{ kind: 'setSnapshot', snapshot: undefined }],
    /clear the snapshot/,
  ],
  [
    'compacting undecided entries',
    snapshotAt(2),
    [{ kind: 'setCompactedIdx', index: 4 }],
    /decided index is 3/,
  ],
  ['trimming undecided entries', snapshotAt(2), [{ kind: 'trim', upTo: 4 }], /decided index is 3/],
  [
    'accepting below the promise',
    [{ kind: 'setPromise', ballot: round(4) }],
    [{ kind: 'setAcceptedRound', ballot: round(3) }],
    /n 4 .* was promised/,
  ],
  [
    'an entry after a decided stop sign',
    decideStopsign,
    [{ kind: 'appendEntry', entry: 'f' }],
    /stop sign at index 5/,
  ],
  ['a snapshot past a decided stop sign', decideStopsign, snapshotAt(6), /stop sign at index 5/],
  [
    'erasing a decided stop sign that names its own configuration as the next',
    [
      { kind: 'setStopsign', stopsign: { nextConfig: { configurationId: 1, nodes: [1] } } },
      { kind: 'setDecidedIdx', index: 6 },
    ],
    [
      { kind: 'setPromise', ballot: round(3) },
      { kind: 'setStopsign', stopsign: undefined },
      { kind: 'appendEntry', entry: 'f' },
    ],
    /stop sign at index 5/,
  ],
  [
    'accepting a round of the next configuration without replacing the decided stop sign',
    [...decideStopsign, { kind: 'setPromise', ballot: { ...round(1), configId: 2 } }],
    [{ kind: 'setAcceptedRound', ballot: { ...round(1), configId: 2 } }],
    /replace the stop sign .* configId above 1/,
  ],
  [
    'replacing a decided stop sign',
    decideStopsign,
    [{ kind: 'setStopsign', stopsign: { ...stopsign, metadata: Uint8Array.of(1) } }],
    /stop sign at index 5/,
  ],
])('refuses %s', (_, before, refused, message) => {
  const storage = storageWith()
  storage.writeAtomically(before)
  const read = () => [
    storage.nextIndex,
    storage.getSnapshot(),
    [...storage.logStore.entries()],
    storage.getStopsign(),
  ]
  const expected = read()
  expect(() => storage.writeAtomically(refused)).toThrow(message)
  expect(read()).toEqual(expected)
})

test('accepts what OmniPaxos writes after a decided stop sign: a synchronization, a trim and a snapshot', () => {
  // The trim of OmniPaxos keeps no snapshot.
  const storage = storageWith(new MemoryLog(), { allowUncoveredTrims: true })
  storage.writeAtomically(decideStopsign)
  storage.setPromise(round(3))
  storage.writeAtomically([
    { kind: 'setAcceptedRound', ballot: round(3) },
    { kind: 'setDecidedIdx', index: 6 },
    { kind: 'appendOnPrefix', from: 6, entries: [] },
    { kind: 'setStopsign', stopsign },
  ])
  storage.writeAtomically([
    { kind: 'trim', upTo: 4 },
    { kind: 'setCompactedIdx', index: 4 },
  ])
  storage.writeAtomically(snapshotAt(5).reverse())
  expect([storage.nextIndex, storage.getLogLen(), storage.getDecidedIdx()]).toEqual([5, 0, 6])
})

test('getSuffix() returns no entry in place of one that is trimmed, or was never stored', () => {
  const storage = storageWith()
  storage.setSnapshot(3)
  storage.trim(3)
  expect(() => storage.getSuffix(2)).toThrow(CompactedError)
  expect(storage.getSuffix(3)).toEqual(['d', 'e'])
  storage.writeAtomically([...snapshotAt(8).slice(0, 2), { kind: 'appendEntry', entry: 'i' }])
  expect(() => storage.getSuffix(3)).toThrow(CompactedError)
  expect([8, 9, 10].map((from) => storage.getSuffix(from))).toEqual([['i'], [], []])
})

describe.each([openLog, openLmdbLog])('without strict, on %o', (open) => {
  type Storage = PaxosStorage<number>
  const compact = (index: number): PaxosOp<number, unknown>[] => [
    { kind: 'trim', upTo: index },
    { kind: 'setCompactedIdx', index },
  ]
  const four = { kind: 'appendEntries', entries: [0, 1, 2, 3] } as const

  test.each<[string, PaxosOp<number, unknown>[], (storage: Storage) => unknown, unknown]>([
    [
      'a round without a promise',
      [{ kind: 'setAcceptedRound', ballot: round(7) }],
      (s) => s.getAcceptedRound(),
      round(7),
    ],
    [
      'a lower promise',
      [2, 1].map((n) => ({ kind: 'setPromise', ballot: round(n) })),
      (s) => s.getPromise(),
      round(1),
    ],
    ['a decided index past the end', [{ kind: 'setDecidedIdx', index: 42 }], (s) => s.getDecidedIdx(), 42],
    [
      'a compacted index past the end',
      [four, { kind: 'setCompactedIdx', index: 10 }, four],
      (s) => s.getEntries(10, 12),
      [0, 1],
    ],
    [
      'a trim of undecided entries',
      [four, ...compact(2)],
      (s) => [s.getLogLen(), s.getSuffix(0)],
      [2, [2, 3]],
    ],
    ['an append after a full trim', [four, ...compact(4), four], (s) => s.getEntries(4, 5), [0]],
    [
      'any snapshot',
      [four, { kind: 'setSnapshot', snapshot: 3 }, ...compact(3), { kind: 'setSnapshot', snapshot: 1 }],
      (s) => s.getSnapshot(),
      1,
    ],
  ])('records %s', (_, ops, read, expected) => {
    const directory = fastDirectory()
    for (const create of [true, false]) {
      using storage: Storage = new PaxosStorage({ log: open(directory, { create }) }, { strict: false })
      for (const op of create ? ops : []) storage.writeAtomically([op])
      expect(read(storage)).toEqual(expected)
    }
  })
})

test('ballots sort by configuration first, after the zero ballot', () => {
  const sorted = [zeroBallot, round(1), { ...round(1), pid: 2 }, round(2), { ...round(0), configId: 2 }]
  expect(sorted.toReversed().sort(compareBallots)).toEqual(sorted)
})

test.each<unknown>([
  { n: 1, pid: 1 },
  { ...round(1), n: '1' },
  { ...round(1), pid: -1 },
  { ...round(1), priority: Number.NaN },
  undefined,
  null,
])('compareBallots() refuses %o on either side', (malformed) => {
  expect(() => compareBallots(malformed as Ballot, round(5))).toThrow(InvalidArgumentError)
  expect(() => compareBallots(round(5), malformed as Ballot)).toThrow(InvalidArgumentError)
})

test('compareBallots() ignores further fields', () => {
  expect(compareBallots({ ...round(1), from: 'a' } as Ballot, round(1))).toBe(0)
})

test('a stop sign counts as accepted', () => {
  const storage = storageWith()
  expect(() => storage.setDecidedIdx(6)).toThrow()
  storage.writeAtomically([
    { kind: 'setDecidedIdx', index: 6 },
    { kind: 'setStopsign', stopsign },
  ])
  expect(storage.getDecidedIdx()).toBe(6)
})

test('validates an atomic log synchronization against its final state', () => {
  const storage = storageWith()
  storage.setPromise(round(4))
  storage.writeAtomically([
    { kind: 'setAcceptedRound', ballot: round(4) },
    { kind: 'setDecidedIdx', index: 8 },
    { kind: 'trim', upTo: 7 },
    { kind: 'setCompactedIdx', index: 7 },
    { kind: 'setSnapshot', snapshot: 'all before' },
    { kind: 'appendOnPrefix', from: 7, entries: ['h', 'i'] },
  ])
  expect([storage.getCompactedIdx(), storage.getLogLen(), storage.getDecidedIdx()]).toEqual([7, 2, 8])
  expect(storage.getSuffix(7)).toEqual(['h', 'i'])
})

test('batch() does not block on writes, and makes all of them durable with one write', async () => {
  const log = new MemoryLog()
  const storage = storageWith(log)
  await log.disk.idle()
  let writes = 0
  log.disk.onCall = ({ syscall, path }) => {
    if (syscall === 'write' && path.includes('segment')) writes += 1
    return undefined
  }
  const batched = storage.batch(() => {
    for (let n = 0; n < 100; n++) storage.appendEntry(`${n}`)
    return storage.getLogLen()
  })
  expect([writes, log.durableIndex, storage.getLogLen()]).toEqual([0, 5, 105])
  expect(await batched).toBe(105)
  expect([writes, log.durableIndex]).toEqual([1, 105])
  storage.appendEntry('durable when it returns')
  expect(log.durableIndex).toBe(106)
})

test('batch() stops at the first failed write and rejects with its error', async () => {
  const failpoints = new FailpointRegistry()
  const storage = storageWith(new MemoryLog({ failpoints }))
  failpoints.arm('log.commit.before', '1*off->1*return(EROFS)')
  const entries: string[] = []
  const batched = storage.batch(() => {
    for (const entry of ['f', 'g', 'h']) {
      storage.appendOnPrefix(5, [entry])
      entries.push(entry)
    }
  })
  await expect(batched).rejects.toMatchObject({ code: 'HOLDFAST_WRITE_FAILED', reason: 'read_only' })
  await expect(batched).rejects.toThrow(/this write had no effect.* earlier writes of this batch are kept/)
  expect(entries).toEqual(['f'])
  expect(storage.getSuffix(5)).toEqual(['f'])
})

test('batch() stops at a writeAtomically() without an array, even if the engine swallows the error', async () => {
  const storage = storageWith()
  const batched = storage.batch(() => {
    expect(() => storage.writeAtomically({ kind: 'appendEntries', entries: ['f'] } as never)).toThrow(
      'Invalid ops',
    )
    storage.appendEntry('g')
  })
  await expect(batched).rejects.toMatchObject({ argument: 'ops' })
  expect(storage.getSuffix(5)).toEqual([])
})

test('batch() rejects with the error thrown by the callback', async () => {
  const storage = storageWith()
  const batched = storage.batch(() => storage.setPromise(round(1)))
  await expect(batched).rejects.toBeInstanceOf(InvalidArgumentError)
})

test('batch() does not flush for a decided index alone', async () => {
  const storage = storageWith()
  storage.flushSync()
  await storage.batch(() => storage.setDecidedIdx(5))
  expect([storage.getDecidedIdx(), storage.logStore.stats().deferredOps]).toEqual([5, 1])
})

test("batch() flushes for a leader's snapshot that is stored elsewhere, but not for a local trim", async () => {
  const storage = storageWith()
  storage.attachStateMachine({ durableApplied: () => ({ upTo: 9 }) })
  await storage.batch(() => storage.writeAtomically(snapshotAt(3).slice(1)))
  expect(storage.logStore.stats().deferredOps).toBe(3)
  await storage.batch(() =>
    storage.writeAtomically([...snapshotAt(9).slice(1), { kind: 'setDecidedIdx', index: 9 }]),
  )
  expect(storage.logStore.durableIndex).toBe(9)
})

test('a batch that ends in a deferred write still makes its other writes durable', async () => {
  const log = new MemoryLog()
  const storage = storageWith(log)
  await storage.batch(() => {
    storage.setPromise(round(3))
    storage.setAcceptedRound(round(3))
    storage.appendEntry('f')
    storage.setDecidedIdx(5)
  })
  const recovered = new PaxosStorage<string>({ log: log.crash() })
  expect([recovered.getPromise(), recovered.getSuffix(5)]).toEqual([round(3), ['f']])
})

describe('after a full disk has rejected an entry in a batch', () => {
  const large = 'x'.repeat(2 ** 22)
  function fullStorage() {
    const log = new MemoryLog()
    const storage = storageWith(log)
    log.disk.capacityBytes = log.disk.usedBytes
    return { storage, recover: () => new PaxosStorage<string>({ log: log.crash() }) }
  }

  test('its later writes throw the same error, even in a nested batch', async () => {
    const { storage, recover } = fullStorage()
    const errors: unknown[] = []
    const batch = storage.batch(() => {
      storage.appendEntry('f')
      errors.push(errorOf(() => storage.appendEntry(large)))
      storage.batch(() => errors.push(errorOf(() => storage.appendEntry('h')))).catch(() => undefined)
      errors.push(errorOf(() => storage.setDecidedIdx(6)))
      errors.push(errorOf(() => storage.setPromise(round(3))))
    })
    await expect(batch).rejects.toMatchObject({ reason: 'no_space', inDoubt: false })
    expect([...new Set(errors)]).toEqual([await batch.catch((error) => error)])
    expect(recover().getSuffix(4)).toEqual(['e', 'f'])
  })

  test('only a promise is accepted until the batch has rejected', async () => {
    const { storage, recover } = fullStorage()
    const batches = [
      storage.batch(() => storage.appendEntry(large)),
      storage.batch(() => storage.appendEntry('g')),
      storage.batch(() => storage.setPromise(round(3))),
    ]
    expect(() => storage.setAcceptedRound(round(3))).toThrow(WriteFailedError)
    const outcomes = await Promise.allSettled(batches)
    expect(outcomes.map(({ status }) => status)).toEqual(['rejected', 'rejected', 'fulfilled'])
    await storage.batch(() => {
      storage.setAcceptedRound(round(3))
      storage.appendEntry('f')
    })
    const recovered = recover()
    expect([recovered.getSuffix(4), recovered.getPromise()]).toEqual([['e', 'f'], round(3)])
  })
})

describe('in a shared journal, while the flush of another log delays the rejection of a batch', () => {
  test.each([
    ['a failed write', 'rejected'],
    ['an error of the engine', 'fulfilled'],
  ])('after %s, a batch without writes is %s, and not earlier', async (cause, status) => {
    const disk = new SimulatedDisk()
    using journal = SharedJournal.open('/node', { create: true, fileSystem: disk })
    const storage = PaxosStorage.openShared(journal, 'a', { create: true })
    const other = PaxosStorage.openShared(journal, 'b', { create: true })
    await disk.idle()
    const first = storage.batch(() => storage.appendEntry('a'))
    await setImmediate()
    const unrelated = other.batch(() => other.appendEntry('b'))
    const order: string[] = []
    const failed = storage.batch(() => {
      if (cause === 'a failed write') storage.appendOnPrefix(9, ['c'])
      throw new Error(cause)
    })
    failed.catch(() => order.push('failed'))
    await first
    disk.onCall = ({ syscall }) => (syscall === 'fsync' ? { kind: 'hang' } : undefined)
    await setImmediate()
    const repeated = Promise.allSettled([storage.batch(() => undefined)]).finally(() =>
      order.push('repeated'),
    )
    await setImmediate()
    const whileHeld = [...order]
    disk.onCall = undefined
    disk.resume()
    expect([await repeated, whileHeld, order]).toMatchObject([[{ status }], [], ['failed', 'repeated']])
    await Promise.all([unrelated, storage.batch(() => undefined)])
  })
})

test('an asynchronous batch callback is refused, and its own failure is not left unhandled', async () => {
  using storage = new PaxosStorage({ log: new MemoryLog() })
  const batch = storage.batch(() => Promise.reject(new Error('later')))
  await expect(batch).rejects.toMatchObject({ argument: 'work' })
})

test('allows a codec to reuse one buffer for all values', () => {
  const scratch = new Uint8Array(1)
  const codec: Codec<string> = {
    encode: (value) => {
      scratch.set(Buffer.from(value))
      return scratch
    },
    decode: (stored) => new TextDecoder().decode(stored),
  }
  const storage = new PaxosStorage<string>({ log: new MemoryLog() }, { entryCodec: codec })
  storage.appendEntries(['a', 'b', 'c'])
  expect(storage.getEntries(0, 3)).toEqual(['a', 'b', 'c'])
})
