/**
 * Remembers an entry that a rejected write should have replaced.
 *
 * The engine believes that it has the leader's entry there, so its next writes would build on the wrong one:
 *
 * ```text
 *   index                 1  2  3
 *   the leader's terms    1  2  2
 *   the stored terms      1  1        the replacement of entry 2 is rejected
 *                         1  1  2     appending entry 3 would break Log Matching
 * ```
 *
 * A leader never changes its own log, so the entry is known to be wrong for as long as that leader's term lasts.
 * A later leader may have the stored entry, so a higher term ends the refusal.
 *
 * @see Ongaro 2014, section 3.5
 */
import { InvalidArgumentError, type LogId } from '../../base/index.ts'
import { committedIndex, type RaftChange, type RaftState, termAt } from './raft-state.ts'

/** The arguments of a write, which may be invalid. */
export interface RequestedWrite {
  readonly hardState?: { readonly currentTerm: number } | undefined
  readonly snapshot?: LogId | undefined
  readonly entries?: readonly LogId[] | undefined
}

export interface StaleEntry {
  readonly index: number
  /** The term in which the rejected write was made. */
  readonly leaderTerm: number
  /** The error of that write. */
  readonly cause: unknown
}

/**
 * Returns the first uncommitted entry that `rejected` would have replaced, unless the write is from an earlier term.
 */
export function findStaleEntry(
  state: RaftState,
  rejected: RequestedWrite | undefined,
  cause: unknown,
): StaleEntry | undefined {
  const { hardState, snapshot, entries } = rejected ?? {}
  const ids = [snapshot, entries].flat().filter(isLogId)
  const conflict = ids.find(
    ({ index, term }) =>
      index > state.boundary.index && index <= state.lastIndex && termAt(state, index) !== term,
  )
  if (conflict === undefined || conflict.index <= committedIndex(state)) return undefined
  const savedTerm = state.hardState?.currentTerm ?? 0
  const leaderTerm = hardState?.currentTerm ?? Math.max(savedTerm, ids.at(-1)?.term ?? 0)
  const isCurrent = Number.isSafeInteger(leaderTerm) && leaderTerm >= savedTerm
  return isCurrent ? { index: conflict.index, leaderTerm, cause } : undefined
}

/** Returns whether `found` says more than `known`: it is from a later leader, or at a lower index. */
export function supersedes(found: StaleEntry, known: StaleEntry | undefined): boolean {
  return known === undefined || (found.leaderTerm - known.leaderTerm || known.index - found.index) > 0
}

/**
 * Returns `stale` if it is still stale after `change`.
 * @throws {InvalidArgumentError} If `change` keeps that entry, but commits it or writes entries after it.
 */
export function staleEntryAfter(stale: StaleEntry, change: RaftChange<unknown>): StaleEntry | undefined {
  const { state, suffix, discardsLog } = change
  const isRemoved = discardsLog || (suffix !== undefined && suffix.from <= stale.index)
  if (isRemoved || (state.hardState?.currentTerm ?? 0) > stale.leaderTerm) return undefined
  if (suffix?.entries.length)
    throw staleEntryError(state.log, stale, 'entries', `append entry ${suffix.from}`)
  assertNotCommitting(state.log, stale, 'hardState.commit', committedIndex(state))
  return stale
}

/** @throws {InvalidArgumentError} If the entries through `index` include the stale one. */
export function assertNotCommitting(log: string, stale: StaleEntry, argument: string, index: number): void {
  if (index >= stale.index) throw staleEntryError(log, stale, argument, `commit entry ${index}`)
}

function staleEntryError(log: string, stale: StaleEntry, argument: string, action: string): Error {
  const { index, leaderTerm, cause } = stale
  const message =
    `Cannot ${action} in log "${log}": entry ${index} differs from that of the leader of term ${leaderTerm}, ` +
    `because the write that should have replaced it was rejected. Save the leader's entries from index ${index} on again`
  return new InvalidArgumentError(argument, message, { cause })
}

function isLogId(value: Partial<LogId> | undefined): value is LogId {
  return Number.isSafeInteger(value?.index) && Number.isSafeInteger(value?.term)
}
