/** Named cases for the Raft log and hard state. The "boundary" is the last purged entry. */
import type { HardState, LogId } from 'holdfast/raft'
import type { raftModel } from '../../../src/holdfast/subjects/raft.ts'
import { defineCases, expectError, expectResult, expectState } from './case.ts'

type Call = Parameters<(typeof raftModel)['apply']>[1]

/** Builds one entry per term, starting at index `from`. Each value encodes its index and term. */
const entries = (from: number, terms: readonly number[]) =>
  terms.map((term, at) => ({ index: from + at, term, value: valueAt(from + at, term) }))
const valueAt = (index: number, term: number) => `e${index}t${term}:16`
const readAs = (index: number, term: number) => `${term}: ${valueAt(index, term)}`

const batch = (...parts: ReturnType<typeof entries>[]): Call => ({ kind: 'append', entries: parts.flat() })
const append = (from: number, ...terms: number[]): Call => batch(entries(from, terms))
const truncate = (from: number): Call => ({ kind: 'truncate', from })
const purge = (index: number, term: number): Call => ({ kind: 'purge', at: { index, term } })
const install = (index: number, term: number): Call => ({ kind: 'installSnapshot', at: { index, term } })
const read = (low: number, high: number): Call => ({ kind: 'entries', low, high })
const termAt = (index: number): Call => ({ kind: 'term', index })
const flush: Call = { kind: 'flush' }

const state = (currentTerm: number, votedFor?: HardState['votedFor'], commit?: number): HardState => ({
  currentTerm,
  votedFor,
  ...(commit !== undefined && { commit }),
})
const saveState = (hardState: HardState): Call => saveWithEntries(hardState, 1)
const save = (...hardState: Parameters<typeof state>): Call => saveState(state(...hardState))
const saveWithEntries = (hardState: HardState, from: number, ...terms: number[]): Call => ({
  kind: 'save',
  state: hardState,
  entries: entries(from, terms),
})

/** Initializes a node in term 9 with one entry for each of `terms`. */
const node = (...terms: number[]): Call => saveWithEntries(state(9), 1, ...terms)
const formatLogId = ({ index, term }: LogId) => `${index} of term ${term}`
const bounds = (boundary: readonly [number, number], last: readonly [number, number]) =>
  expectState({
    boundary: formatLogId({ index: boundary[0], term: boundary[1] }),
    last: formatLogId({ index: last[0], term: last[1] }),
  })

export const raftCases = defineCases<Call>({
  'RAFT-APPEND-004': [
    'A batch must have consecutive indexes, leave no gap after the log, and never decrease the term.',
    node(1, 2),
    expectError('LogGapError', append(4, 2)),
    expectError('InvalidArgumentError', batch(entries(3, [2]), entries(5, [2]))),
    expectError('InvalidArgumentError', batch(entries(3, [2]), entries(3, [2]))),
    expectError('InvalidArgumentError', append(3, 3, 2)),
    expectError('InvalidArgumentError', append(3, 1)),
    'crash',
    bounds([0, 0], [2, 2]),
  ],
  'RAFT-APPEND-007': [
    'After a full purge, the next entry follows the boundary (d-engine restarted at 1).',
    node(1, 2, 3),
    purge(3, 3),
    'reopen',
    bounds([3, 3], [3, 3]),
    expectError('LogGapError', append(5, 3)),
    expectError('InvalidArgumentError', append(4, 2)),
    append(3, 3, 3),
    'crash',
    bounds([3, 3], [4, 3]),
  ],

  'RAFT-CONFLICT-002': [
    'A delayed batch of duplicate entries does not truncate later entries (d-engine lost acknowledged entries).',
    node(1, 1, 2, 2),
    append(1, 1, 1),
    append(2, 1),
    'crash',
    bounds([0, 0], [4, 2]),
  ],
  'RAFT-CONFLICT-003': [
    'A batch atomically replaces the log from its first conflicting entry onwards.',
    node(1, 1, 5, 5, 5),
    append(2, 1, 2),
    bounds([0, 0], [3, 2]),
    'crash',
    append(4, 6),
    append(1, 7),
    'crash',
    bounds([0, 0], [1, 7]),
  ],
  'RAFT-TRUNCATE-002': [
    'Truncation is a no-op beyond the end, and is rejected at or below the boundary.',
    node(1, 1, 2, 2),
    truncate(5),
    truncate(100),
    purge(2, 1),
    expectError('CompactedError', truncate(2)),
    truncate(3),
    'crash',
    bounds([2, 1], [2, 1]),
    append(3, 1),
  ],

  'RAFT-PURGE-003': [
    'A purge becomes durable with the next write of any kind. An earlier crash rolls it back entirely.',
    node(1, 1, 2),
    purge(1, 1),
    'crash',
    bounds([0, 0], [3, 2]),
    purge(1, 1),
    save(10),
    'crash',
    bounds([1, 1], [3, 2]),
    purge(2, 1),
    flush,
    'crash',
    bounds([2, 1], [3, 2]),
  ],
  'RAFT-PURGE-005': [
    'The boundary never moves backwards (d-engine: a purge at 0 reset it).',
    node(1, 1, 2, 2),
    purge(3, 2),
    purge(2, 1),
    purge(0, 0),
    'reopen',
    bounds([3, 2], [4, 2]),
  ],
  'RAFT-PURGE-007': [
    'A purge is rejected if it is beyond the end or its term does not match the entry.',
    node(1, 1, 2),
    expectError('UnavailableError', purge(4, 2)),
    expectError('InvalidArgumentError', purge(2, 2)),
    purge(2, 1),
    expectError('InvalidArgumentError', purge(2, 2)),
  ],

  'RAFT-INSTALL-001': [
    'Installing a snapshot beyond the end durably restarts the log after the snapshot.',
    save(9),
    install(5, 2),
    'crash',
    bounds([5, 2], [5, 2]),
    append(6, 2, 3),
    install(20, 4),
    'crash',
    expectError('LogGapError', append(22, 4)),
    expectError('InvalidArgumentError', append(21, 3)),
    append(21, 4),
    'reopen',
    bounds([20, 4], [21, 4]),
  ],
  'RAFT-INSTALL-002': [
    'Entries after a snapshot are kept only if the log matches its index and term.',
    node(1, 1, 2, 2, 3),
    install(3, 2),
    'crash',
    bounds([3, 2], [5, 3]),
    install(4, 5),
    'crash',
    bounds([4, 5], [4, 5]),
  ],
  'RAFT-INSTALL-005': [
    'A snapshot is rejected if it precedes the boundary or its term is inconsistent with the log.',
    node(1, 2, 2, 3),
    purge(3, 2),
    expectError('CompactedError', install(2, 2)),
    expectError('InvalidArgumentError', install(3, 1)),
    expectError('InvalidArgumentError', install(3, 3)),
    expectError('InvalidArgumentError', install(9, 1)),
    install(3, 2),
    'crash',
    bounds([3, 2], [4, 3]),
  ],

  'RAFT-READ-002': [
    'Reads throw CompactedError for purged entries and UnavailableError beyond the end. They are never partial.',
    node(1, 1, 2, 2),
    purge(2, 1),
    expectError('CompactedError', read(2, 4)),
    expectError('UnavailableError', read(3, 6)),
    expectError('UnavailableError', read(3, Number.MAX_SAFE_INTEGER)),
    expectResult([readAs(3, 2), readAs(4, 2)], read(3, 5)),
    expectResult([], read(5, 5)),
    expectError('UnavailableError', read(6, 6)),
  ],
  'RAFT-READ-006': [
    'The term of the boundary stays available after all later entries are removed.',
    node(1, 2, 2, 5),
    purge(3, 2),
    flush,
    'crash',
    expectResult(2, termAt(3)),
    expectError('CompactedError', termAt(2)),
    truncate(4),
    'reopen',
    expectResult(2, termAt(3)),
    expectError('UnavailableError', termAt(4)),
  ],
  'RAFT-READ-007': [
    'Term lookups are correct in any access order.',
    node(...Array.from({ length: 40 }, (_, at) => Math.floor(at / 7))),
    'reopen',
    ...Array.from({ length: 40 }, (_, at) =>
      expectResult(Math.floor(((at * 11) % 40) / 7), termAt(((at * 11) % 40) + 1)),
    ),
  ],

  'RAFT-HARDSTATE-002': [
    'An initial hard state with term 0 and no vote is persisted.',
    expectState({ vote: undefined }),
    save(0),
    'crash',
    expectState({ vote: 'none in term 0' }),
  ],
  'RAFT-HARDSTATE-003': [
    'The term and vote are durable when save() returns (d-engine saved them only on shutdown).',
    ...(
      [
        [1],
        [1, 7],
        [2, 'server-b'],
        [3, '7'],
        [4, 0],
        [Number.MAX_SAFE_INTEGER, Number.MAX_SAFE_INTEGER],
      ] as const
    ).flatMap(([term, vote]) => [
      save(term, vote),
      'crash' as const,
      expectState({ vote: `${vote ?? 'none'} in term ${term}` }),
    ]),
  ],
  'RAFT-HARDSTATE-004': [
    'Lowering the term is rejected, as is changing or withdrawing a vote within a term.',
    save(5, 2),
    ...[state(4, 2), state(4), state(5, 3), state(5, '2'), state(5)].flatMap((regressed) =>
      [saveState(regressed), saveWithEntries(regressed, 1, 1)].map((call) =>
        expectError('HardStateRegressionError', call),
      ),
    ),
    'crash',
    save(6),
    save(6, 3),
  ],
  'RAFT-HARDSTATE-005': [
    'A change to only the commit index is durable too.',
    node(1, 1),
    save(9, 1, 1),
    save(9, 1, 2),
    'crash',
    expectState({ commit: 2 }),
  ],
  'RAFT-HARDSTATE-010': [
    'Entries and snapshots from a term above the saved one are rejected: a node must adopt the term first.',
    save(3),
    expectError('InvalidArgumentError', append(1, 4)),
    expectError('InvalidArgumentError', install(5, 4)),
    saveWithEntries(state(4), 1, 4),
    'crash',
    bounds([0, 0], [1, 4]),
  ],
  'RAFT-COMMIT-001': [
    'A commit index beyond the log is rejected, because the node could not restart with it.',
    node(1, 1),
    expectError('InvalidArgumentError', save(9, undefined, 3)),
    expectError('InvalidArgumentError', saveWithEntries(state(9, undefined, 4), 3, 9)),
    saveWithEntries(state(9, undefined, 3), 3, 9),
    'crash',
    expectState({ commit: 3 }),
  ],
  'RAFT-COMMIT-002': [
    'Committed entries cannot be truncated, replaced, or covered by a snapshot with a conflicting term.',
    node(1, 1, 2, 2),
    save(9, undefined, 2),
    expectError('InvalidArgumentError', truncate(2)),
    expectError('InvalidArgumentError', append(2, 9)),
    expectError('InvalidArgumentError', install(2, 9)),
    append(3, 9),
    'crash',
    bounds([0, 0], [3, 9]),
  ],
  'RAFT-HARDSTATE-008': [
    'A save is atomic: if either the entries or the hard state is invalid, neither is written.',
    save(5, 1),
    expectError('LogGapError', saveWithEntries(state(6), 3, 6)),
    expectError('HardStateRegressionError', saveWithEntries(state(4), 1, 1)),
    expectError('InvalidArgumentError', saveWithEntries(state(6), 1, 7)),
    'crash',
    expectState({ vote: '1 in term 5', last: '0 of term 0' }),
    saveWithEntries(state(6), 1, 6),
    'crash',
  ],
})
