/**
 * Named cases for the Paxos storage contract that OmniPaxos relies on. The "floor" is the compacted index.
 */
import type { Ballot, PaxosOp, StopSign } from 'holdfast/paxos'
import type { paxosModel } from '../../../src/holdfast/subjects/paxos.ts'
import { defineCases, expectError, expectResult, expectState } from './case.ts'
import { numbered, withDefaultSize } from './values.ts'

type Call = Parameters<(typeof paxosModel)['apply']>[1]
type Write = PaxosOp<string, string>

const maxIndex = Number.MAX_SAFE_INTEGER

const append = (...names: string[]): Write => ({ kind: 'appendEntries', entries: withDefaultSize(names) })
const onPrefix = (from: number, ...names: string[]): Write => ({
  kind: 'appendOnPrefix',
  from,
  entries: withDefaultSize(names),
})
const ballot = (n: number): Ballot => ({ configId: 1, n, priority: n + 100, pid: n + 200 })
const promise = (n: number): Write => ({ kind: 'setPromise', ballot: ballot(n) })
const round = (n: number): Write => ({ kind: 'setAcceptedRound', ballot: ballot(n) })
const decided = (index: number): Write => ({ kind: 'setDecidedIdx', index })
const floor = (index: number): Write => ({ kind: 'setCompactedIdx', index })
const trim = (upTo: number): Write => ({ kind: 'trim', upTo })
const snapshot = (name?: string): Write => ({
  kind: 'setSnapshot',
  snapshot: name && withDefaultSize([name])[0],
})
const stop = (stopsign?: StopSign): Write => ({ kind: 'setStopsign', stopsign })
const atomically = (...ops: Write[]): Call => ({ kind: 'writeAtomically', ops })
const entries = (from: number, to: number): Call => ({ kind: 'getEntries', from, to })
const suffix = (from: number): Call => ({ kind: 'getSuffix', from })
const flush: Call = { kind: 'flush' }

const filled = append(...numbered(5))
const sign: StopSign = { nextConfig: { configurationId: 2, nodes: [1, 2, 3] } }
/** Expects this log length. The engine computes its accepted index as floor plus length. */
const lengthIs = (length: number) => expectResult(length, append())
const ballotJson = (n: number) => JSON.stringify(ballot(n))

export const paxosCases = defineCases<Call>({
  'PAXOS-APPEND-002': [
    'An append returns the length of the log above its floor, not an index.',
    lengthIs(0),
    { kind: 'appendEntry', entry: 'a:16' },
    append('b', 'c'),
    lengthIs(3),
    atomically(snapshot('s'), floor(10)),
    lengthIs(0),
    append('x'),
    lengthIs(1),
  ],
  'PAXOS-APPEND-009': [
    'Floor plus length always equals the accepted index (omnipaxos #129).',
    filled,
    decided(5),
    floor(3),
    lengthIs(2),
    trim(2),
    lengthIs(2),
    floor(5),
    lengthIs(0),
    expectError('InvalidArgumentError', floor(1)),
    lengthIs(0),
  ],

  'PAXOS-PREFIX-001': [
    'appendOnPrefix() keeps the prefix and replaces the rest with a shorter or longer suffix.',
    filled,
    onPrefix(2, 'x'),
    lengthIs(3),
    append('y'),
    onPrefix(1, 'p', 'q', 'r'),
    onPrefix(0),
    lengthIs(0),
  ],
  'PAXOS-PREFIX-003': [
    'appendOnPrefix() without entries is a no-op at or beyond the end (tsoracle #401).',
    filled,
    onPrefix(5),
    onPrefix(10),
    lengthIs(5),
    append('x'),
    'reopen',
  ],
  'PAXOS-PREFIX-004': [
    'appendOnPrefix() is rejected if it would leave a gap or replace compacted entries.',
    filled,
    expectError('LogGapError', onPrefix(6, 'x')),
    atomically(snapshot('s'), floor(3)),
    expectError('CompactedError', onPrefix(2, 'x')),
    trim(3),
    expectError('CompactedError', onPrefix(2)),
  ],
  'PAXOS-PREFIX-008': [
    'Indexes stay absolute across compactions (tsoracle counted from the floor and read the wrong entries).',
    filled,
    atomically(snapshot('s1'), trim(4), floor(4)),
    append('e5', 'e6'),
    expectResult(['e4:16', 'e5:16'], entries(4, 6)),
    atomically(snapshot('s2'), trim(6), floor(6)),
    expectResult(['e6:16'], entries(6, 7)),
    onPrefix(6, 'x', 'y'),
    lengthIs(2),
  ],

  'PAXOS-TRIM-002': [
    'Trimming all entries preserves the accepted index (tsoracle #186).',
    filled,
    expectError('InvalidArgumentError', trim(5)),
    decided(5),
    trim(5),
    floor(5),
    flush,
    'crash',
    append('x'),
    expectResult(['x:16'], entries(5, 6)),
    'reopen',
  ],
  'PAXOS-READ-002': [
    'getEntries() returns nothing if an entry is missing. getSuffix() throws instead.',
    filled,
    atomically(decided(1), floor(1), trim(1)),
    expectResult([], entries(0, 3)),
    expectResult([], entries(3, 6)),
    expectResult([], entries(0, maxIndex)),
    entries(1, 5),
    expectError('CompactedError', suffix(0)),
    suffix(4),
    suffix(5),
    suffix(maxIndex),
  ],

  'PAXOS-META-004': [
    'All ballot fields round-trip exactly, including the largest values.',
    promise(0),
    round(0),
    {
      kind: 'setPromise',
      ballot: { configId: maxIndex, n: maxIndex - 1, priority: maxIndex - 2, pid: maxIndex - 3 },
    },
    atomically(floor(maxIndex), decided(maxIndex)),
    'reopen',
  ],
  'PAXOS-SNAPSHOT-001': [
    'The latest snapshot is stored even if it is empty. Setting undefined clears it.',
    snapshot('a'),
    snapshot('b'),
    'reopen',
    expectState({ snapshot: 'b:16' }),
    snapshot(''),
    expectState({ snapshot: '' }),
    snapshot(),
    'reopen',
    expectState({ snapshot: undefined }),
  ],
  'PAXOS-SNAPSHOT-004': [
    'After a snapshot far ahead of the log, the next entry is appended at the new floor.',
    filled,
    atomically(snapshot('s'), floor(1000), trim(1000), decided(1000), append('x')),
    'crash',
    lengthIs(1),
    expectResult(['x:16'], entries(1000, 1001)),
  ],

  'PAXOS-STOPSIGN-002': [
    'All stop sign fields round-trip. Setting undefined clears the stop sign.',
    stop({
      nextConfig: {
        configurationId: maxIndex,
        nodes: [3, 1],
        flexibleQuorum: { readQuorumSize: 2, writeQuorumSize: 3 },
      },
      metadata: Uint8Array.of(0, 255),
    }),
    'reopen',
    stop({ nextConfig: { configurationId: 0, nodes: [] } }),
    'reopen',
    stop(),
    'crash',
    expectState({ 'stop sign': undefined }),
  ],
  'PAXOS-STOPSIGN-003': [
    'A stop sign is durable once set, because the engine counts it as accepted (tsoracle did not sync it).',
    append('a'),
    stop(sign),
    'crash',
    expectState({ 'stop sign': JSON.stringify(sign) }),
    lengthIs(1),
    expectResult([], entries(0, 2)),
  ],

  'PAXOS-ROUND-001': [
    'The promise and accepted round never decrease, and a round must be promised before it is accepted.',
    promise(2),
    round(2),
    expectError('InvalidArgumentError', promise(1)),
    expectError('InvalidArgumentError', round(1)),
    expectError('InvalidArgumentError', round(3)),
    expectError('InvalidArgumentError', atomically(append('a'), round(3))),
    'crash',
    lengthIs(0),
    atomically(promise(3), round(3)),
  ],
  'PAXOS-DECIDED-001': [
    'The decided index cannot exceed the accepted index, and decided entries cannot be replaced.',
    filled,
    expectError('InvalidArgumentError', decided(6)),
    decided(3),
    expectError('InvalidArgumentError', onPrefix(2, 'x')),
    onPrefix(3, 'x'),
    stop(sign),
    decided(5),
    'reopen',
    expectState({ 'decided index': '5' }),
  ],
  'PAXOS-CRASH-004': [
    'The promise and accepted round are durable once set.',
    ...[1, 2].flatMap((n) => [
      promise(n),
      'crash' as const,
      expectState({ promise: ballotJson(n) }),
      round(n),
      'crash' as const,
      expectState({ 'accepted round': ballotJson(n) }),
    ]),
  ],
  'PAXOS-CRASH-005': [
    'A crash may roll back the decided index but leaves the log intact (tsoracle #427).',
    filled,
    decided(1),
    append('x'),
    decided(6),
    'crash',
    expectState({ 'decided index': '1', 'entry 5': 'x:16' }),
  ],
  'PAXOS-CRASH-006': [
    'A crash loses all operations deferred since the last commit as a unit.',
    filled,
    snapshot('old'),
    decided(1),
    promise(1),
    snapshot('new'),
    decided(4),
    floor(4),
    trim(4),
    'crash',
    expectState({ firstIndex: 0, compactedIndex: 0, snapshot: 'old:16', 'decided index': '1' }),
  ],
  'PAXOS-CRASH-007': [
    'Deferred operations become durable with the next commit of any kind.',
    filled,
    snapshot('s'),
    decided(3),
    floor(2),
    trim(2),
    promise(1),
    'crash',
    expectState({ firstIndex: 2, compactedIndex: 2, snapshot: 's:16', 'decided index': '3' }),
  ],

  'PAXOS-ATOMIC-006': [
    'writeAtomically() is deferred if all its operations are deferrable, and durable otherwise.',
    filled,
    atomically(decided(3), snapshot('s'), trim(2), floor(2)),
    expectState({ firstIndex: 2 }),
    'crash',
    expectState({ firstIndex: 0, snapshot: undefined }),
    atomically(decided(3), promise(1), snapshot('s')),
    'crash',
    expectState({ 'decided index': '3', promise: ballotJson(1), snapshot: 's:16' }),
  ],
  'PAXOS-ATOMIC-009': [
    'Each operation in writeAtomically() sees the earlier ones. If one is rejected, none is applied.',
    filled,
    atomically(append('a', 'b'), onPrefix(6, 'c'), decided(6), decided(7)),
    lengthIs(7),
    expectError('LogGapError', atomically(promise(1), append('d'), onPrefix(9, 'x'))),
    'crash',
    expectState({ promise: undefined, nextIndex: 7 }),
  ],
  'PAXOS-ATOMIC-010': [
    'Syncing with a new leader replaces the suffix and clears the stop sign atomically.',
    filled,
    stop(sign),
    atomically(promise(5), onPrefix(2, 'x'), stop(), round(5)),
    'crash',
    lengthIs(3),
    expectState({ 'stop sign': undefined, 'accepted round': ballotJson(5) }),
  ],
})
