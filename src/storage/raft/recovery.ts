/** Checks a log against its hard state, and relates snapshots to it. */

import { CorruptionError, type LogId } from '../../base/index.ts'
import type { RecoveryLog } from '../snapshots/index.ts'
import { committedIndex, type RaftState, termAt } from './raft-state.ts'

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

export function classifySnapshot(state: RaftState, { index, term }: LogId): SnapshotRelation {
  const { boundary, lastIndex, hardState } = state
  if (index < boundary.index || term < boundary.term || term > (hardState?.currentTerm ?? 0))
    return 'incompatible'
  if (index <= lastIndex && termAt(state, index) === term) return 'matching'
  return index > committedIndex(state) ? 'pending' : 'incompatible'
}

/** Describes Raft storage to `planRecovery`. */
export function toRecoveryLog(state: RaftState): RecoveryLog {
  return {
    kind: 'storage',
    view: {
      name: state.log,
      purgeBoundary: state.boundary,
      lastIndex: state.lastIndex,
      term: (index) => termAt(state, index),
      contains: (id) => classifySnapshot(state, id) === 'matching',
    },
    canInstall: (id) => classifySnapshot(state, id) === 'pending',
  }
}
