/**
 * Pure transitions on a Raft node's persistent state, excluding entry data. Every write is planned here, and
 * rejected if the node could not recover from the resulting state.
 */

import {
  CompactedError,
  InvalidArgumentError,
  LogGapError,
  type LogId,
  partitionPoint,
  UnavailableError,
} from '../../base/index.ts'
import { checkNoRegression, checkTermOrder } from './check-arguments.ts'
import type { RaftEntry } from './entry.ts'
import type { HardState, HardStateInput } from './records.ts'

export interface RaftState {
  /** Log name used in errors. */
  readonly log: string
  /** Last saved hard state, or `undefined` if none was ever saved. */
  readonly hardState: HardState | undefined
  /** Purge boundary: the last entry that was purged or covered by an installed snapshot. */
  readonly boundary: LogId
  /** First retained entry of each term. Terms never decrease, so this determines every entry's term. */
  readonly terms: readonly LogId[]
  readonly lastIndex: number
}

/** Replacement for all entries at or above `from`. */
interface Suffix<T> {
  readonly from: number
  readonly entries: readonly RaftEntry<T>[]
}

export interface RaftChange<T> {
  readonly state: RaftState
  /** Entries to replace. If `undefined`, the entries above the purge boundary are unchanged. */
  readonly suffix?: Suffix<T> | undefined
  /** Whether a snapshot replaces the whole log, because the log does not contain its last entry. */
  readonly discardsLog?: boolean | undefined
  /** Entries that are not written, because the log has their index and term. They must equal the stored ones. */
  readonly repeated?: readonly RaftEntry<T>[] | undefined
}

/** Returns the term at `index`, which must be in `[boundary.index, lastIndex]`. */
export function termAt(state: RaftState, index: number): number {
  return firstOfTerm(state, index).term
}

/** Returns the first retained entry with the same term as `index`, or the boundary for its own index. */
export function firstOfTerm({ boundary, terms }: RaftState, index: number): LogId {
  return index === boundary.index ? boundary : findTermStart(terms, index)
}

/** Returns the highest index known to be committed. Purged entries count as committed. */
export function committedIndex({ hardState, boundary }: RaftState): number {
  return Math.max(hardState?.commit ?? 0, boundary.index)
}

/** Updates the term and vote. Use {@link withCommitIndex} to update the commit index. */
export function withVote(state: RaftState, vote: HardStateInput): RaftState {
  const { currentTerm } = vote
  const votedFor = vote.votedFor ?? undefined
  const { hardState, log } = state
  if (hardState !== undefined) checkNoRegression(log, hardState, { currentTerm, votedFor })
  if (hardState?.currentTerm === currentTerm && hardState.votedFor === votedFor) return state
  return { ...state, hardState: { ...hardState, currentTerm, votedFor } }
}

/**
 * Advances the commit index. A lower value is ignored, because an engine may report 0 after a restart.
 *
 * @throws {InvalidArgumentError} If `index` is past the end of the log.
 */
export function withCommitIndex(state: RaftState, index: number): RaftState {
  const { lastIndex, log, hardState = { currentTerm: 0, votedFor: undefined } } = state
  if (index > lastIndex) {
    throw new InvalidArgumentError(
      'hardState.commit',
      `Cannot save commit index ${index} on log "${log}", which ends at ${lastIndex}. ` +
        'Use the minimum of the leader commit index and the local last index',
    )
  }
  if (index <= (hardState.commit ?? -1)) return state
  const { currentTerm, votedFor } = hardState
  const { boundary, terms } = state
  return { log, hardState: { currentTerm, votedFor, commit: index }, boundary, terms, lastIndex }
}

/** Skips the entries that the log contains or has purged, and replaces the log's suffix with the rest. */
export function planAppend<T>(state: RaftState, batch: readonly RaftEntry<T>[]): RaftChange<T> {
  const entries = skipPurged(state, batch)
  const [first] = entries
  if (first === undefined) return { state }
  assertContinues(state, first)
  if (first.index > state.lastIndex)
    return planReplaceSuffix(state, { from: first.index, entries: entries.slice() })
  const position = findFirstNew(state, entries)
  const from = entries[position]?.index
  if (from === undefined) return { state, repeated: entries }
  const change = planReplaceSuffix(state, { from, entries: entries.slice(position) })
  return { ...change, repeated: entries.slice(0, position) }
}

/** Replaces all entries at or above `suffix.from`. */
export function planReplaceSuffix<T>(state: RaftState, suffix: Suffix<T>): RaftChange<T> {
  const { from, entries } = suffix
  const [first] = entries
  if (from <= state.boundary.index) throw purgedIndexError(state, 'replace entries', from)
  if (first === undefined && from > state.lastIndex) return { state }
  if (first !== undefined) assertContinues(state, first)
  assertNotCommitted(state, from, first)
  assertTermIsSaved(state, entries.at(-1))
  const { log, hardState, boundary } = state
  const terms = updateTermIndex(state.terms, suffix)
  return { state: { log, hardState, boundary, terms, lastIndex: from - 1 + entries.length }, suffix }
}

/** Removes entries up to and including `through`. */
export function planPurge(state: RaftState, through: LogId): RaftState {
  const { boundary, lastIndex, log } = state
  if (through.index < boundary.index) return state
  if (through.index > lastIndex) {
    throw new UnavailableError(
      { index: through.index, lastIndex },
      `Cannot purge log "${log}" through index ${through.index}: its last index is ${lastIndex}. ` +
        'Install a snapshot to move past the end of the log',
    )
  }
  assertSameTerm(state, through)
  return through.index === boundary.index ? state : withBoundary(state, through)
}

/** Moves the purge boundary to `id`. Later entries are kept only if the log contains `id`. */
export function planInstall(state: RaftState, id: LogId): RaftChange<never> {
  const { boundary, lastIndex, log, hardState } = state
  if (id.index < boundary.index) throw purgedIndexError(state, 'install a snapshot', id.index)
  const { currentTerm = 0 } = hardState ?? {}
  if (id.term > currentTerm) {
    throw new InvalidArgumentError(
      'snapshot.term',
      `Cannot install a snapshot of term ${id.term} at index ${id.index} on log "${log}": the saved term is ${currentTerm}. ` +
        'Save the hard state for the new term first, or together with the snapshot',
    )
  }
  if (id.index <= committedIndex(state)) assertSameTerm(state, id)
  if (id.index === boundary.index) return { state }
  checkTermOrder('snapshot.term', boundary, id)
  if (id.index <= lastIndex && termAt(state, id.index) === id.term) return { state: withBoundary(state, id) }
  const { index, term } = id
  return {
    state: { ...state, boundary: { index, term }, terms: [], lastIndex: index },
    discardsLog: true,
  }
}

export function purgedIndexError(
  { log, boundary }: RaftState,
  action: string,
  index: number,
): CompactedError {
  const firstIndex = boundary.index + 1
  return new CompactedError(
    { index, firstIndex, compactedIndex: firstIndex },
    `Cannot ${action} at index ${index} of log "${log}": entries below ${firstIndex} were purged. Use a snapshot instead`,
  )
}

/** Drops the entries at or below the purge boundary, which a delayed message may still carry. */
function skipPurged<T>(state: RaftState, entries: readonly RaftEntry<T>[]): readonly RaftEntry<T>[] {
  const { index } = state.boundary
  const count = index + 1 - (entries[0]?.index ?? index + 1)
  if (count <= 0) return entries
  // The remaining entries continue this log only if the batch agrees with it at the boundary.
  if (count < entries.length) assertSameTerm(state, entries[count - 1] as LogId)
  return entries.slice(count)
}

function findFirstNew(state: RaftState, entries: readonly LogId[]): number {
  return entries.findIndex(({ index, term }) => index > state.lastIndex || termAt(state, index) !== term)
}

function findTermStart(terms: readonly LogId[], index: number): LogId {
  return terms[partitionPoint(terms, (start) => start.index <= index, 1) - 1] as LogId
}

/** Updates the term index. Appends within a term return the same array, so that it is not rewritten. */
function updateTermIndex<T>(terms: readonly LogId[], { from, entries }: Suffix<T>): readonly LogId[] {
  const kept = (terms.at(-1)?.index ?? 0) < from ? terms : terms.filter(({ index }) => index < from)
  const added: LogId[] = []
  let last = kept.at(-1)?.term
  for (const { index, term } of entries) {
    if (term !== last) added.push({ index, term })
    last = term
  }
  return added.length === 0 ? kept : kept.concat(added)
}

function withBoundary(state: RaftState, { index, term }: LogId): RaftState {
  const first = index + 1
  const rest = state.terms.filter((run) => run.index > first)
  const terms = first > state.lastIndex ? [] : [{ index: first, term: termAt(state, first) }, ...rest]
  return { ...state, boundary: { index, term }, terms }
}

function assertContinues<T>(state: RaftState, first: RaftEntry<T>): void {
  const { lastIndex } = state
  if (first.index > lastIndex + 1) throw new LogGapError({ index: first.index, nextIndex: lastIndex + 1 })
  const index = first.index - 1
  checkTermOrder('entries[0].term', { index, term: termAt(state, index) }, first)
}

function assertSameTerm(state: RaftState, { index, term }: LogId): void {
  const stored = termAt(state, index)
  if (stored === term) return
  throw new InvalidArgumentError(
    'term',
    `Invalid term ${term} for index ${index} of log "${state.log}": the log has term ${stored} there and is committed through index ` +
      `${Math.max(committedIndex(state), index)}. Use the index and term of the same entry`,
  )
}

function assertTermIsSaved({ log, hardState }: RaftState, last: LogId | undefined): void {
  const { currentTerm = 0 } = hardState ?? {}
  if (last === undefined || last.term <= currentTerm) return
  throw new InvalidArgumentError(
    'entries',
    `Cannot append entries of term ${last.term} to log "${log}": the saved term is ${currentTerm}. ` +
      'Save the hard state for the new term first, or together with the entries',
  )
}

/** Rejects changes to committed entries, which indicate a wrong commit index or a split brain. */
function assertNotCommitted(state: RaftState, from: number, first: LogId | undefined): void {
  const committed = committedIndex(state)
  if (from > committed) return
  const action =
    first === undefined
      ? `remove the entries at or above index ${from}`
      : `replace entry ${from} of term ${termAt(state, from)} with an entry of term ${first.term}`
  throw new InvalidArgumentError(
    first === undefined ? 'from' : 'entries',
    `Cannot ${action} in log "${state.log}": every entry through index ${committed} is committed. ` +
      'Either the saved commit index is wrong, or the request is not from the leader of this cluster',
  )
}
