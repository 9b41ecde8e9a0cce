import { describe, expect, test } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import type { StoreObserver } from '../../src/base/index.ts'
import {
  CompactedError,
  CorruptionError,
  LogClosedError,
  LogGapError,
  UnavailableError,
} from '../../src/base/index.ts'
import { MemoryLog } from '../../src/log/index.ts'
import { encodeEntry } from '../../src/raft/entry.ts'
import { type HardState, HardStateStore, RaftLog, type RaftStorage } from '../../src/raft/index.ts'
import { commands, MemoryNode, nodeWith, publish } from './node-directory.ts'

const termsOf = ({ log }: RaftStorage): number[] =>
  log.entries(log.firstIndex, log.lastIndex + 1).map(({ term }) => term)

describe('append()', () => {
  test('leaves alone what is there, and replaces the log from the first other term on', () => {
    const node = nodeWith([1, 1, 2, 2])
    node.log.append(commands(2, [1, 2]))
    expect(termsOf(node)).toEqual([1, 1, 2, 2])
    node.hardState.save({ currentTerm: 3, votedFor: 1 })
    node.log.append(commands(2, [1, 3]))
    expect(termsOf(node)).toEqual([1, 1, 3])
    expect(node.crash().log.lastLogId).toEqual({ index: 3, term: 3 })
  })

  test('keeps the tag of an entry', () => {
    const node = nodeWith([1])
    const entry = { index: 2, term: 1, kind: 'config', tag: 2, data: Uint8Array.of(7) } as const
    node.log.append([entry])
    expect(node.log.entry(2)).toEqual(entry)
    for (const tag of [-1, 256, 1.5]) expect(() => node.log.append([{ ...entry, index: 3, tag }])).toThrow()
  })

  test.each([
    ['leaves a gap', 3, [1], LogGapError],
    ['goes back in its terms', 2, [1, 0], undefined],
  ])('that %s is refused', (_, from, terms, error) => {
    const node = nodeWith([1])
    expect(() => node.log.append(commands(from, terms))).toThrow(error)
    expect(termsOf(node)).toEqual([1])
  })
})

test('match() tells how the log has an entry, and where a conflicting term begins', async () => {
  const node = nodeWith([1, 1, 2, 2, 2], 2)
  await publish(node, { index: 2, term: 1 })
  node.log.purge({ index: 2, term: 1 })
  expect(node.log.match({ index: 1, term: 1 })).toEqual({ kind: 'purged' })
  expect(node.log.match({ index: 2, term: 1 })).toEqual({ kind: 'same' })
  expect(node.log.match({ index: 2, term: 2 })).toEqual({ kind: 'conflict', first: { index: 2, term: 1 } })
  expect(node.log.match({ index: 5, term: 2 })).toEqual({ kind: 'same' })
  expect(node.log.match({ index: 5, term: 3 })).toEqual({ kind: 'conflict', first: { index: 3, term: 2 } })
  expect(node.log.match({ index: 6, term: 2 })).toEqual({ kind: 'beyond' })
})

test('term() answers at the boundary and above, and reads no entry', async () => {
  const node = nodeWith([1, 2, 2])
  await publish(node, { index: 1, term: 1 })
  node.log.purge({ index: 1, term: 1 })
  node.flush()
  const { log } = node.crash()
  log.log.get = () => expect.fail('an entry is read')
  expect([log.term(1), log.term(3), log.lastLogId.term]).toEqual([1, 2, 2])
  expect(() => log.term(0)).toThrow(CompactedError)
  expect(() => log.term(4)).toThrow(UnavailableError)
})

/** What an engine does wrong, and what the refusal says of it. */
const slips: [string, (node: RaftStorage) => void, RegExp][] = [
  [
    'saves the leader’s commit index as it came',
    (node) => node.hardState.save({ currentTerm: 2, votedFor: 1, commit: 1000 }),
    /commit index 1000 .* ends at 4/,
  ],
  [
    'appends entries before their term is saved',
    (node) => node.log.append(commands(5, [3])),
    /entries of term 3 .* saved term is 2/,
  ],
  [
    'has entries without any hard state',
    () => new MemoryNode().log.append(commands(1, [1])),
    /entries of term 1 .* saved term is 0/,
  ],
  [
    'replaces a committed entry',
    (node) => node.saveSync({ hardState: { currentTerm: 3, votedFor: 1 }, entries: commands(2, [3]) }),
    /replace entry 2 of term 1 by one of term 3 .* through index 2 is committed/,
  ],
  [
    'writes committed entries anew',
    (node) => node.log.replaceSuffix(2, commands(2, [2])),
    /replace entry 2 .* is committed/,
  ],
  ['truncates a committed entry', (node) => node.log.truncate(1), /remove the entries from index 1 on/],
  [
    'installs a snapshot of a term that it has not taken on',
    (node) => node.log.installSnapshot({ index: 9, term: 4 }),
    /snapshot of term 4 .* saved term is 2/,
  ],
  [
    'installs a snapshot that replaces committed entries',
    (node) => node.log.installSnapshot({ index: 2, term: 2 }),
    /term 2 for index 2 .* has term 1 there/,
  ],
  [
    'installs a snapshot that it has not published',
    (node) => node.log.installSnapshot({ index: 9, term: 2 }),
    /through index 9: what is durable elsewhere ends at 0/,
  ],
  [
    'purges the log without a snapshot',
    (node) => node.log.purge({ index: 2, term: 1 }),
    /through index 2: what is durable elsewhere ends at 0/,
  ],
  [
    'votes twice in a term',
    (node) => node.hardState.save({ currentTerm: 2, votedFor: 7 }),
    /term 2 with a vote for 7 .* term 2 with a vote for 1 is stored/,
  ],
  [
    'goes back to an earlier term',
    (node) => node.hardState.save({ currentTerm: 1, votedFor: 1 }),
    /term 1 .* term 2 .* is stored/,
  ],
]

test.each(slips)('an engine that %s is told so, and nothing has changed', async (_, slip, said) => {
  const node = nodeWith([1, 1, 2, 2], 2)
  expect(() => slip(node)).toThrow(said)
  expect(termsOf(node)).toEqual([1, 1, 2, 2])
  expect((await node.crash().recover()).hardState).toEqual({ currentTerm: 2, votedFor: 1, commit: 2 })
})

test.each<[string, HardState]>([
  ['is left out', { currentTerm: 3, votedFor: 1 }],
  ['begins at 0 after a restart', { currentTerm: 3, votedFor: 1, commit: 0 }],
])('a commit index that %s takes nothing back', (_, hardState) => {
  const node = nodeWith([1, 1], 2)
  node.hardState.save(hardState)
  expect(node.hardState.load()).toEqual({ currentTerm: 3, votedFor: 1, commit: 2 })
})

test('a log of version 0.1, which has its terms in its entries alone, is read once', () => {
  const store = new MemoryLog()
  const entries = [1, 1, 4].map((term) => encodeEntry({ term, kind: 'command' }, new Uint8Array(1)))
  store.commit([
    { kind: 'compact', index: 1 },
    { kind: 'replaceSuffix', from: 1, entries },
  ])
  expect(new RaftLog(store).lastLogId).toEqual({ index: 3, term: 4 })
  store.get = () => expect.fail('an entry is read')
  store.entries = () => expect.fail('the entries are read')
  expect(new RaftLog(store).term(2)).toBe(1)
})

test('an entry of another term than was written is damage', () => {
  const store = new MemoryLog()
  const log = new RaftLog(store)
  new HardStateStore(log).saveWith({ currentTerm: 2, votedFor: undefined }, commands(1, [1, 2]))
  const other = encodeEntry({ term: 1, kind: 'command' }, new Uint8Array())
  store.commit([{ kind: 'replaceSuffix', from: 2, entries: [other] }])
  expect(() => log.entry(2)).toThrow(CorruptionError)
})

test('an observer may write from inside a write, and both are there', () => {
  const node: { log?: RaftLog } = {}
  let isFirst = true
  const observer: StoreObserver = {
    onWrite: () => {
      if (isFirst) {
        isFirst = false
        node.log?.truncate(2)
      }
    },
  }
  node.log = new RaftLog(new MemoryLog({ observer }))
  node.log.append(commands(1, [0, 0]))
  expect(node.log.lastIndex).toBe(1)
  node.log.append(commands(2, [0]))
  expect(node.log.lastLogId).toEqual({ index: 2, term: 0 })
})

test('a write is possible again after one that failed, and nothing is told of a log after its end', () => {
  const failpoints = new FailpointRegistry()
  const told: unknown[] = []
  const observer: StoreObserver = { onWriteFailure: (event) => told.push(event) }
  const log = new RaftLog(new MemoryLog(), { failpoints, observer })
  const armed = failpoints.arm('raft.append', 'return')
  expect(() => log.append(commands(1, [0]))).toThrow()
  armed.disarm()
  log.append(commands(1, [0]))
  expect([log.lastIndex, told.length]).toEqual([1, 1])
  log.close()
  expect(() => log.append(commands(2, [0]))).toThrow(LogClosedError)
  expect(told).toHaveLength(1)
})
