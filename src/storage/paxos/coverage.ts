/**
 * Refuses a write that removes entries of which the node has no other copy. Three things can cover an entry: the
 * snapshot of `setSnapshot`, the attached state machine, and a snapshot file.
 *
 * The snapshot of `setSnapshot` is opaque, and an engine may store it in a call of its own. So it gets its index
 * from the first write that raises the compacted index or trims, and never covers more than that:
 *
 * ```text
 *   write                    the snapshot covers
 *   setSnapshot              not known yet
 *   setCompactedIdx(100)     100
 *   trim(60), trim(100)      100
 *   trim(120)                100, so the write is refused
 * ```
 */
import { PurgeRefusedError } from '../../base/index.ts'
import { describeTermlessLog, type SnapshotStore } from '../snapshots/index.ts'
import type { Ops, Outcome, StoredPaxos } from './check-operations.ts'

/** The index of a snapshot that no write has used yet. It covers whatever the next one removes. */
export const unknownSnapshotIdx: number = Number.MAX_SAFE_INTEGER

/** What a node has apart from its log. */
export interface Covers {
  readonly snapshots: SnapshotStore | undefined
  /** Returns the number of entries that the attached state machine has made durable, if there is one. */
  durableUpTo(): number | undefined
  readonly allowUncoveredTrims: boolean
}

/**
 * @param after The state that `ops` lead to.
 * @returns The index to record for the snapshot of `setSnapshot`, or `undefined` if there is none or `ops` do
 *   not concern it.
 * @throws {PurgeRefusedError} If nothing covers the entries that `ops` trim or skip.
 */
export function checkCoverage(
  stored: StoredPaxos,
  ops: Ops,
  after: Outcome,
  covers: Covers,
): number | undefined {
  const { trimmedUpTo, skippedUpTo } = after
  const snapshotIdx = snapshotIdxAfter(stored, ops, after)
  // A node that keeps its snapshots elsewhere installs one by deciding the entries that it skips.
  const undecidedSkip = after.decidedIdx < skippedUpTo ? skippedUpTo : 0
  const needed = covers.allowUncoveredTrims ? undecidedSkip : Math.max(skippedUpTo, trimmedUpTo)
  if (needed <= (snapshotIdx ?? 0)) return snapshotIdx
  const covered = Math.max(snapshotIdx ?? 0, coveredOutsideLog(stored, after, needed, covers))
  if (needed > covered) throw refusal(stored.log, needed, covered, needed === skippedUpTo)
  return snapshotIdx
}

function snapshotIdxAfter(
  stored: StoredPaxos,
  ops: Ops,
  { compactedIdx, trimmedUpTo }: Outcome,
): number | undefined {
  const change = ops.findLast((op) => op.kind === 'setSnapshot')
  const setsIndex = ops.some((op) => op.kind === 'setCompactedIdx')
  // A new snapshot covers whatever the next trim removes. If an engine repeats a compaction, that trim
  // removes nothing. It must count all the same, or the snapshot would later cover entries that it does not
  // contain.
  const usesSnapshot = compactedIdx > stored.compactedIdx || ops.some((op) => op.kind === 'trim')
  if (change === undefined ? !usesSnapshot : change.snapshot === undefined) return undefined
  if (change !== undefined && setsIndex) return compactedIdx
  const before = change === undefined ? stored.snapshotIdx() : unknownSnapshotIdx
  if (before !== unknownSnapshotIdx || !usesSnapshot) return before
  return Math.max(stored.firstIndex, compactedIdx, setsIndex ? 0 : trimmedUpTo)
}

/** Returns an index that is durably covered. If it is below `needed`, it is the highest. */
function coveredOutsideLog(
  { log: name, firstIndex }: StoredPaxos,
  { nextIndex, decidedIdx }: Outcome,
  needed: number,
  { snapshots, durableUpTo }: Covers,
): number {
  const applied = durableUpTo() ?? 0
  // Listing the snapshots costs more than the rest of a trim.
  if (applied >= needed || snapshots === undefined) return applied
  // A file beyond the decided index is a leader's snapshot that is not installed. Recovery would ignore it.
  const newest = snapshots.findCovering(
    needed,
    describeTermlessLog({ name, firstIndex, nextIndex }, decidedIdx).contains,
  )
  if (newest !== undefined) snapshots.flushSync(newest.id)
  return Math.max(newest?.index ?? 0, applied)
}

function refusal(log: string, needed: number, covered: number, isSkip: boolean): PurgeRefusedError {
  const [action, remedy] = isSkip
    ? [
        `move the compacted index of log "${log}" beyond its end, to ${needed}`,
        "Call installSnapshot(), or store the leader's snapshot with setSnapshot in the same write. " +
          'If you keep your snapshots elsewhere, pass allowUncoveredTrims, and decide that far in the same write',
      ]
    : [
        `trim log "${log}" up to index ${needed}`,
        'Call compact(), store a new snapshot with setSnapshot first, or trim only what an attached state machine ' +
          'has flushed. If the engine trims without any snapshot on purpose, pass allowUncoveredTrims',
      ]
  const message = `Cannot ${action}: snapshots and durable state cover only the first ${covered} entries. ${remedy}`
  return new PurgeRefusedError(log, needed, covered, message)
}
