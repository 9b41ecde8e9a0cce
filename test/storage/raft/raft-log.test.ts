import { describe, expect, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import type { StoreObserver } from '../../../src/base/index.ts'
import {
  ClosedError,
  CompactedError,
  CorruptionError,
  LogGapError,
  UnavailableError,
} from '../../../src/base/index.ts'
import { MemoryLog, recordKind } from '../../../src/storage/log/index.ts'
import type { HardState, RaftLog, RaftStorage } from '../../../src/storage/raft/index.ts'
import { commands, encodeEntry, MemoryNode, nodeWith, publish } from './fixtures.ts'

const readTerms = ({ log }: RaftStorage): number[] =>
  log.entries(log.firstIndex, log.lastIndex + 1).map(({ term }) => term)

describe('append()', () => {
  test('skips matching entries and replaces the suffix at the first term conflict', () => {
    const node = nodeWith([1, 1, 2, 2])
    node.log.appendSync(commands(2, [1, 2]))
    expect(readTerms(node)).toEqual([1, 1, 2, 2])
    node.saveSync({ hardState: { currentTerm: 3, votedFor: 1 } })
    node.log.appendSync(commands(2, [1, 3]))
    expect(readTerms(node)).toEqual([1, 1, 3])
    expect(node.crash().log.lastLogId).toEqual({ index: 3, term: 3 })
  })

  test('keeps the tag of an entry', () => {
    const node = nodeWith([1])
    const entry = { index: 2, term: 1, kind: 'config', tag: 2, data: Uint8Array.of(7) } as const
    node.log.appendSync([entry])
    expect(node.log.entry(2)).toEqual(entry)
    for (const tag of [-1, 256, 1.5])
      expect(() => node.log.appendSync([{ ...entry, index: 3, tag }])).toThrow()
  })

  test.each([
    ['leaves a gap', 3, [1], LogGapError],
    ['has decreasing terms', 2, [1, 0], undefined],
  ])('rejects a batch that %s', (_, from, terms, error) => {
    const node = nodeWith([1])
    expect(() => node.log.appendSync(commands(from, terms))).toThrow(error)
    expect(readTerms(node)).toEqual([1])
  })
})

test('match() classifies a log ID and reports the start of a conflicting term', async () => {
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

test('term() works at and above the purge boundary without reading entries', async () => {
  const node = nodeWith([1, 2, 2])
  await publish(node, { index: 1, term: 1 })
  node.log.purge({ index: 1, term: 1 })
  node.flushSync()
  const { log, logStore } = node.crash()
  logStore.get = () => expect.fail('unexpected entry read')
  expect([log.term(1), log.term(3), log.lastLogId.term]).toEqual([1, 2, 2])
  expect(() => log.term(0)).toThrow(CompactedError)
  expect(() => log.term(4)).toThrow(UnavailableError)
})

/** Calls that violate Raft invariants, with the expected error messages. */
const violations: [string, (node: RaftStorage) => void, RegExp][] = [
  [
    'commits past the end of the log',
    (node) => node.saveSync({ hardState: { currentTerm: 2, votedFor: 1, commit: 1000 } }),
    /commit index 1000 .* ends at 4/,
  ],
  [
    'appends entries before their term is saved',
    (node) => node.log.appendSync(commands(5, [3])),
    /entries of term 3 .* saved term is 2/,
  ],
  [
    'appends entries without a saved hard state',
    () => new MemoryNode().log.appendSync(commands(1, [1])),
    /entries of term 1 .* saved term is 0/,
  ],
  [
    'replaces a committed entry',
    (node) => node.saveSync({ hardState: { currentTerm: 3, votedFor: 1 }, entries: commands(2, [3]) }),
    /replace entry 2 of term 1 with an entry of term 3 .* through index 2 is committed/,
  ],
  [
    'rewrites committed entries',
    (node) => node.log.replaceSuffixSync(2, commands(2, [2])),
    /replace entry 2 .* is committed/,
  ],
  [
    'truncates a committed entry',
    (node) => node.log.truncateSync(1),
    /remove the entries at or above index 1 /,
  ],
  [
    'installs a snapshot before its term is saved',
    (node) => node.saveSync({ snapshot: { index: 9, term: 4 } }),
    /snapshot of term 4 .* saved term is 2/,
  ],
  [
    'installs a snapshot that replaces committed entries',
    (node) => node.saveSync({ snapshot: { index: 2, term: 2 } }),
    /term 2 for index 2 .* has term 1 there/,
  ],
  [
    'installs an unpublished snapshot',
    (node) => node.saveSync({ snapshot: { index: 9, term: 2 } }),
    /through index 9: snapshots and durable state only cover entries through 0/,
  ],
  [
    'purges the log without a snapshot',
    (node) => node.log.purge({ index: 2, term: 1 }),
    /through index 2: snapshots and durable state only cover entries through 0/,
  ],
  [
    'votes twice in a term',
    (node) => node.saveSync({ hardState: { currentTerm: 2, votedFor: 7 } }),
    /term 2 with a vote for 7 .* term 2 with a vote for 1 is stored/,
  ],
  [
    'lowers the term',
    (node) => node.saveSync({ hardState: { currentTerm: 1, votedFor: 1 } }),
    /term 1 .* term 2 .* is stored/,
  ],
]

test.each(violations)('rejects a call that %s, leaving the state unchanged', async (_, violate, message) => {
  const node = nodeWith([1, 1, 2, 2], 2)
  expect(() => violate(node)).toThrow(message)
  expect(readTerms(node)).toEqual([1, 1, 2, 2])
  expect((await node.crash().recover()).hardState).toEqual({ currentTerm: 2, votedFor: 1, commit: 2 })
})

test.each<[string, HardState]>([
  ['is omitted', { currentTerm: 3, votedFor: 1 }],
  ['is 0 after a restart', { currentTerm: 3, votedFor: 1, commit: 0 }],
])('keeps the saved commit index if the new one %s', (_, hardState) => {
  const node = nodeWith([1, 1], 2)
  node.saveSync({ hardState })
  expect(node.hardState).toEqual({ currentTerm: 3, votedFor: 1, commit: 2 })
})

test('reports corruption if a log has entries but no term index', () => {
  const store = new MemoryLog()
  const entries = [1, 1, 4].map((term) => encodeEntry({ term, kind: 'command' }, new Uint8Array(1)))
  store.writeSync([
    recordKind('raft'),
    { kind: 'setCompactedIndex', index: 1 },
    { kind: 'replaceSuffix', from: 1, entries },
  ])
  expect(() => new MemoryNode(store)).toThrow(CorruptionError)
})

test('reports corruption if an entry disagrees with the term index', () => {
  const store = new MemoryLog()
  const node = new MemoryNode(store)
  node.saveSync({ hardState: { currentTerm: 2, votedFor: undefined }, entries: commands(1, [1, 2]) })
  const other = encodeEntry({ term: 1, kind: 'command' }, new Uint8Array())
  store.writeSync([{ kind: 'replaceSuffix', from: 2, entries: [other] }])
  expect(() => node.log.entry(2)).toThrow(CorruptionError)
})

test('applies a nested write made by an observer', () => {
  const node: { log?: RaftLog } = {}
  let isFirst = true
  const observer: StoreObserver = {
    onOperation: () => {
      if (isFirst) {
        isFirst = false
        node.log?.truncateSync(2)
      }
    },
  }
  node.log = new MemoryNode(new MemoryLog({ observer })).log
  node.log.appendSync(commands(1, [0, 0]))
  expect(node.log.lastIndex).toBe(1)
  node.log.appendSync(commands(2, [0]))
  expect(node.log.lastLogId).toEqual({ index: 2, term: 0 })
})

test('accepts writes after a failure, and does not notify the observer after close()', () => {
  const failpoints = new FailpointRegistry()
  const events: unknown[] = []
  const observer: StoreObserver = { onFailure: (event) => events.push(event) }
  const node = new MemoryNode(new MemoryLog({ failpoints, observer }))
  const { log } = node
  const armed = failpoints.arm('raft.append', 'return')
  expect(() => log.appendSync(commands(1, [0]))).toThrow()
  armed.disarm()
  log.appendSync(commands(1, [0]))
  expect([log.lastIndex, events.length]).toEqual([1, 1])
  node.close()
  expect(() => log.appendSync(commands(2, [0]))).toThrow(ClosedError)
  expect(events).toHaveLength(1)
})

test.each([1, 3, 9])('replaceSuffix(%i) rejects entries that start at another index', (from) => {
  const node = nodeWith([1, 1, 1])
  expect(() => node.log.replaceSuffixSync(from, commands(2, [1]))).toThrow(
    `Invalid entries[0].index 2: expected ${from}`,
  )
  expect(readTerms(node.crash())).toEqual([1, 1, 1])
})
