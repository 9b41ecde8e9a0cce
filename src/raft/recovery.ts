/** Consistency checks between a node's log, hard state, snapshots and state machine. */

import type { LogId } from '../base/index.ts'
import { CorruptionError, ReplicaMismatchError } from '../base/index.ts'
import type { SnapshotInfo, UnusableSnapshot } from '../snapshots/index.ts'
import { committedIndex, type RaftState, termAt } from './raft-state.ts'

/** Read-only view of a log's index range and terms. */
export interface LogTermView {
  readonly name: string
  readonly purgeBoundary: LogId
  readonly lastIndex: number
  /** Returns the term at `index`, which must be in `[purgeBoundary.index, lastIndex]`. */
  term(index: number): number
}

/**
 * Checks that a state machine can resume from `log`, given the ID of its last applied entry.
 *
 * @param unusable Unusable snapshots to list in the error message if there is a gap.
 * @throws {ReplicaMismatchError} If that entry is outside the log or has a different term.
 */
export function assertConsistent(
  log: LogTermView,
  { index, term }: LogId,
  unusable: readonly UnusableSnapshot[] = [],
): void {
  const { name, purgeBoundary, lastIndex } = log
  if (index < purgeBoundary.index) {
    const reasons = unusable.map(({ id, error }) => `; snapshot ${id} cannot be used: ${error.message}`)
    const detail =
      `the state machine has applied index ${index}, the log begins after ${purgeBoundary.index}, and no local snapshot covers ` +
      `the gap${reasons.join('')}. Restore the missing state or snapshot, or rebuild this node`
    throw new ReplicaMismatchError('gap', name, index + 1, detail)
  }
  if (index > lastIndex) {
    const detail =
      `the state machine has applied index ${index}, but the log ends at ${lastIndex}. The log has lost committed entries ` +
      'or belongs to another node. Restore the correct log, or rebuild this node'
    throw new ReplicaMismatchError('ahead', name, index, detail)
  }
  const logTerm = log.term(index)
  if (logTerm === term) return
  const detail =
    `at index ${index} the state machine has term ${term}, but the log has term ${logTerm}. Their histories differ. ` +
    'Rebuild the one that does not belong to this node'
  throw new ReplicaMismatchError('term', name, index, detail)
}

/**
 * Checks the hard state against the entries, because a third-party log store may lose acknowledged writes.
 *
 * @throws {CorruptionError} If a saved term or committed entries are missing.
 */
export function assertRaftStateIntact(state: RaftState): void {
  const { log, hardState, lastIndex } = state
  const { currentTerm = 0 } = hardState ?? {}
  const lastTerm = termAt(state, lastIndex)
  if (lastTerm > currentTerm) {
    const detail = `the saved term is ${currentTerm}, but the log has term ${lastTerm} at index ${lastIndex}: a vote may be lost`
    throw new CorruptionError({ log, index: lastIndex }, detail)
  }
  const committed = committedIndex(state)
  if (committed <= lastIndex) return
  const detail = `index ${committed} was committed, but the log ends at ${lastIndex}: committed entries are lost`
  throw new CorruptionError({ log, index: committed }, detail)
}

/** Relation of a published snapshot to the log. */
type SnapshotRelation =
  /** The snapshot's last entry is in the log or is the purge boundary. */
  | 'matching'
  /** A leader's snapshot awaiting installation. It is ahead of the log or replaces uncommitted entries. */
  | 'pending'
  /**
   * The snapshot precedes the purge boundary, conflicts with committed entries, or has a term above the saved
   * term. It is ignored, and the leader resends it if needed.
   */
  | 'incompatible'

export function classifySnapshot(state: RaftState, { index, term }: SnapshotInfo): SnapshotRelation {
  const { boundary, lastIndex, hardState } = state
  if (index < boundary.index || term < boundary.term || term > (hardState?.currentTerm ?? 0))
    return 'incompatible'
  if (index <= lastIndex && termAt(state, index) === term) return 'matching'
  return index > committedIndex(state) ? 'pending' : 'incompatible'
}

/**
 * Detects an interrupted snapshot installation: the state machine was restored from a snapshot past the end
 * of the log, and the node crashed before updating the log.
 */
export function isInstallPending(lastIndex: number, applied: LogId, snapshots: readonly LogId[]): boolean {
  const matchesApplied = ({ index, term }: LogId): boolean => index === applied.index && term === applied.term
  return applied.index > lastIndex && snapshots.some(matchesApplied)
}
