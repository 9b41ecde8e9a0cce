/**
 * What a Raft node has stored, but for the data of its entries, and what each write makes of it. Pure: a write is planned here, and
 * refused if a node could not start from what it leaves.
 */

import type { LogId } from '../base/index.ts'
import { CompactedError, InvalidArgumentError, LogGapError, UnavailableError } from '../base/index.ts'
import { checkNoRegression, checkTermOrder } from './check-arguments.ts'
import type { RaftEntry } from './entry.ts'
import type { HardState } from './records.ts'

export interface RaftState {
  /** The log's name, for errors. */
  readonly log: string
  /** `undefined` before the first was saved. */
  readonly hardState: HardState | undefined
  /** The place just before the first entry: the last one purged, or covered by an installed snapshot. */
  readonly boundary: LogId
  /** The first entry of each term. Terms never go down along a log, so these tell the term of every entry. */
  readonly terms: readonly LogId[]
  readonly lastIndex: number
}

/** Entries that take the place of everything at or above the first of them. */
export interface Suffix<T> {
  readonly from: number
  readonly entries: readonly RaftEntry<T>[]
}

export interface Change<T> {
  readonly state: RaftState
  /** `undefined`: the entries stay as they are, but for those that the boundary takes away. */
  readonly suffix?: Suffix<T> | undefined
}

/** The term at `index`, which lies between the boundary and the end. */
export function termAt(state: RaftState, index: number): number {
  return firstOfTerm(state, index).term
}

/** Where the term at `index` begins, as far as the log still has it. */
export function firstOfTerm({ boundary, terms }: RaftState, index: number): LogId {
  return index === boundary.index ? boundary : runAt(terms, index)
}

/** Everything up to here is known to be committed. */
export function committedIndex({ hardState, boundary }: RaftState): number {
  return Math.max(hardState?.commit ?? 0, boundary.index)
}

/** Term and vote of `given`; its commit index is for {@link commit}. */
export function vote(state: RaftState, { currentTerm, votedFor }: HardState): RaftState {
  const { hardState, log } = state
  if (hardState !== undefined) checkNoRegression(log, hardState, { currentTerm, votedFor })
  if (hardState?.currentTerm === currentTerm && hardState.votedFor === votedFor) return state
  return { ...state, hardState: { ...hardState, currentTerm, votedFor } }
}

/**
 * Everything through `index` is committed. What was said before counts when it was more: an engine may begin at 0 after a restart.
 * @throws {InvalidArgumentError} the log does not reach so far
 */
export function commit(state: RaftState, index: number): RaftState {
  const { lastIndex, log, hardState = { currentTerm: 0, votedFor: undefined } } = state
  if (index > lastIndex) {
    throw new InvalidArgumentError(
      'state.commit',
      `Cannot save commit index ${index} on log "${log}", which ends at ${lastIndex}: a follower commits what the leader has ` +
        'committed and it has itself, the lower of the two indexes',
    )
  }
  if (index <= (hardState.commit ?? -1)) return state
  const { currentTerm, votedFor } = hardState
  const { boundary, terms } = state
  return { log, hardState: { currentTerm, votedFor, commit: index }, boundary, terms, lastIndex }
}

/** The part of `entries` that the log does not have yet, written where it differs first. */
export function append<T>(state: RaftState, entries: readonly RaftEntry<T>[]): Change<T> {
  const [first] = entries
  if (first === undefined) return { state }
  assertContinues(state, first)
  const at = entries.findIndex(({ index, term }) => index > state.lastIndex || termAt(state, index) !== term)
  const from = entries[at]?.index
  return from === undefined ? { state } : replaceSuffix(state, { from, entries: entries.slice(at) })
}

/** `entries` in the place of everything at or above `from`. */
export function replaceSuffix<T>(state: RaftState, suffix: Suffix<T>): Change<T> {
  const { from, entries } = suffix
  const [first] = entries
  if (from <= state.boundary.index) throw compacted(state, 'replace entries', from)
  if (first === undefined && from > state.lastIndex) return { state }
  if (first !== undefined) assertContinues(state, first)
  assertNotCommitted(state, from, first)
  assertTermIsSaved(state, entries.at(-1))
  const { log, hardState, boundary } = state
  const terms = termsWith(state.terms, suffix)
  return { state: { log, hardState, boundary, terms, lastIndex: from - 1 + entries.length }, suffix }
}

/** Without the entries through `upTo`. */
export function purge(state: RaftState, upTo: LogId): RaftState {
  const { boundary, lastIndex, log } = state
  if (upTo.index < boundary.index) return state
  if (upTo.index > lastIndex) {
    throw new UnavailableError(
      { index: upTo.index, lastIndex },
      `Cannot purge log "${log}" through index ${upTo.index}: its last index is ${lastIndex}; only an installed snapshot may ` +
        'go beyond the end',
    )
  }
  assertSameTerm(state, upTo)
  return upTo.index === boundary.index ? state : beginAfter(state, upTo)
}

/** The log begins just after `id`. Entries after it stay if the log has its term there. */
export function install(state: RaftState, id: LogId): Change<never> {
  const { boundary, lastIndex, log, hardState } = state
  if (id.index < boundary.index) throw compacted(state, 'install a snapshot', id.index)
  const { currentTerm = 0 } = hardState ?? {}
  if (id.term > currentTerm) {
    throw new InvalidArgumentError(
      'snapshot.term',
      `Cannot install a snapshot of term ${id.term} at index ${id.index} on log "${log}": the saved term is ${currentTerm}; a node ` +
        'takes on a term before it takes what is of it, so save the hard state with the leader’s term first, or with the snapshot',
    )
  }
  if (id.index <= committedIndex(state)) assertSameTerm(state, id)
  if (id.index === boundary.index) return { state }
  checkTermOrder('snapshot.term', boundary, id)
  if (id.index <= lastIndex && termAt(state, id.index) === id.term) return { state: beginAfter(state, id) }
  const { index, term } = id
  return {
    state: { ...state, boundary: { index, term }, terms: [], lastIndex: index },
    ...(index < lastIndex && { suffix: { from: index + 1, entries: [] } }),
  }
}

export function compacted({ log, boundary }: RaftState, what: string, index: number): CompactedError {
  const firstIndex = boundary.index + 1
  return new CompactedError(
    { index, firstIndex, compactedIndex: firstIndex },
    `Cannot ${what} at index ${index} of log "${log}": everything below ${firstIndex} was purged; a snapshot stands for it`,
  )
}

function runAt(terms: readonly LogId[], index: number): LogId {
  // Each entry that is read asks.
  let at = terms.length - 1
  while ((terms[at] as LogId).index > index) at--
  return terms[at] as LogId
}

/** The same list when it says the same, so that it is not stored again with each append. */
function termsWith<T>(terms: readonly LogId[], { from, entries }: Suffix<T>): readonly LogId[] {
  let all = (terms.at(-1)?.index ?? 0) < from ? terms : terms.filter(({ index }) => index < from)
  let last = all.at(-1)?.term
  for (const { index, term } of entries) {
    if (term !== last) all = [...all, { index, term }]
    last = term
  }
  return all
}

function beginAfter(state: RaftState, { index, term }: LogId): RaftState {
  const first = index + 1
  const rest = state.terms.filter((run) => run.index > first)
  const terms = first > state.lastIndex ? [] : [{ index: first, term: termAt(state, first) }, ...rest]
  return { ...state, boundary: { index, term }, terms }
}

function assertContinues<T>(state: RaftState, first: RaftEntry<T>): void {
  const { boundary, lastIndex } = state
  if (first.index <= boundary.index) throw compacted(state, 'append entries', first.index)
  if (first.index > lastIndex + 1) throw new LogGapError({ index: first.index, nextIndex: lastIndex + 1 })
  const index = first.index - 1
  checkTermOrder('entries[0].term', { index, term: termAt(state, index) }, first)
}

function assertSameTerm(state: RaftState, { index, term }: LogId): void {
  const stored = termAt(state, index)
  if (stored === term) return
  throw new InvalidArgumentError(
    'term',
    `Cannot take term ${term} for index ${index} of log "${state.log}", which has term ${stored} there, and everything through ` +
      `${Math.max(committedIndex(state), index)} is committed: take index and term from the same entry`,
  )
}

function assertTermIsSaved({ log, hardState }: RaftState, last: LogId | undefined): void {
  const { currentTerm = 0 } = hardState ?? {}
  if (last === undefined || last.term <= currentTerm) return
  throw new InvalidArgumentError(
    'entries',
    `Cannot append entries of term ${last.term} on log "${log}", whose saved term is ${currentTerm}: a node takes on a term before ` +
      'it takes entries of it; save the hard state of that term first, or with the entries',
  )
}

/** Raft never takes back what it has committed: whoever asks for it has a wrong commit index, or hears two leaders. */
function assertNotCommitted(state: RaftState, from: number, first: LogId | undefined): void {
  const committed = committedIndex(state)
  if (from > committed) return
  const what =
    first === undefined
      ? `remove the entries from index ${from} on`
      : `replace entry ${from} of term ${termAt(state, from)} by one of term ${first.term}`
  throw new InvalidArgumentError(
    first === undefined ? 'from' : 'entries',
    `Cannot ${what} on log "${state.log}": everything through index ${committed} is committed, and stays; either the commit ` +
      'index that was saved was wrong, or these entries are not of this cluster’s leader',
  )
}
