/** Whether what one node kept in different places fits together. */

import type { LogId } from '../base/index.ts'
import { CorruptionError, ReplicaMismatchError } from '../base/index.ts'
import type { SnapshotInfo, UnusableSnapshot } from '../snapshots/index.ts'
import { committedIndex, type RaftState, termAt } from './raft-state.ts'

/** What a state is compared with. */
export interface ComparedLog {
  readonly name: string
  readonly purgeBoundary: LogId
  readonly lastIndex: number
  /** From the boundary to the last index. */
  term(index: number): number
}

/**
 * Whether a state that has applied everything through `applied` can go on with `log`.
 * @param unusable  snapshots that might have helped
 * @throws {ReplicaMismatchError} it cannot
 */
export function assertFits(
  log: ComparedLog,
  { index, term }: LogId,
  unusable: readonly UnusableSnapshot[] = [],
): void {
  const { name, purgeBoundary, lastIndex } = log
  if (index < purgeBoundary.index) {
    const lost = unusable.map(({ id, error }) => `; snapshot ${id} cannot be used: ${error.message}`)
    const what =
      `the state ends at index ${index}, the log begins after ${purgeBoundary.index}, and no snapshot of this node covers what is ` +
      `between${lost.join('')}; have a snapshot sent by the leader, or rebuild this node`
    throw new ReplicaMismatchError('gap', name, index + 1, what)
  }
  if (index > lastIndex) {
    const what =
      `the state has applied index ${index}, and the log ends at ${lastIndex}: the log has lost what was committed, or is another ` +
      'node’s; restore the right log, or rebuild this node'
    throw new ReplicaMismatchError('ahead', name, index, what)
  }
  const found = log.term(index)
  if (found === term) return
  const what =
    `at index ${index} the state has term ${term} and the log has ${found}: they are not of one history; find out which of them is ` +
    'foreign, and rebuild it'
  throw new ReplicaMismatchError('term', name, index, what)
}

/** A log store that is not ours may lose what it has said to be durable. @throws {CorruptionError} */
export function assertWhole(state: RaftState): void {
  const { log, hardState, lastIndex } = state
  const { currentTerm = 0 } = hardState ?? {}
  const lastTerm = termAt(state, lastIndex)
  if (lastTerm > currentTerm) {
    const what = `the saved term is ${currentTerm}, and the log reaches term ${lastTerm} at index ${lastIndex}: a vote may be lost`
    throw new CorruptionError({ log, index: lastIndex }, what)
  }
  const committed = committedIndex(state)
  if (committed <= lastIndex) return
  const what = `index ${committed} was committed, and the log ends at ${lastIndex}: committed entries are lost`
  throw new CorruptionError({ log, index: committed }, what)
}

/** How a published snapshot is to the log. */
export type SnapshotFit =
  /** The log has the entry that it ends with. */
  | 'known'
  /** It is a leader's that the log was not told of: it ends beyond the log, or replaces what was not committed. */
  | 'new'
  /** It is not of this log, or of a term that this node has not taken on: the leader sends it again. */
  | 'foreign'

export function fitOf(state: RaftState, { index, term }: SnapshotInfo): SnapshotFit {
  const { boundary, lastIndex, hardState } = state
  if (index < boundary.index || term < boundary.term || term > (hardState?.currentTerm ?? 0)) return 'foreign'
  if (index <= lastIndex && termAt(state, index) === term) return 'known'
  return index > committedIndex(state) ? 'new' : 'foreign'
}

/** Whether a state beyond the end of the log is that of a snapshot: it was put in use, and the log was not told before a crash. */
export function isUntold(lastIndex: number, applied: LogId, snapshots: readonly LogId[]): boolean {
  const isItself = ({ index, term }: LogId): boolean => index === applied.index && term === applied.term
  return applied.index > lastIndex && snapshots.some(isItself)
}
