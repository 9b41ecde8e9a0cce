/** Chooses where a Paxos node resumes, and removes what an interrupted installation has left. */
import { paxosOperationNames } from '../../../failpoints/index.ts'
import {
  type DiscardedTail,
  InvalidArgumentError,
  type LogId,
  ReplicaMismatchError,
} from '../../base/index.ts'
import {
  membershipOf,
  parseSnapshotId,
  planRecovery,
  planVerifiedRecovery,
  type ReadSnapshotOptions,
  readSignalOf,
  reportRecoveryFailure,
  type UnusableSnapshot,
} from '../snapshots/index.ts'
import { assertPaxosStateIntact } from './check-operations.ts'
import type { PaxosCore } from './core.ts'
import type { PaxosSnapshotCalls } from './snapshot-calls.ts'
import { type PaxosSnapshotInfo, toPaxosInfo } from './snapshot-files.ts'

/** Recovered state from which a node starts. */
export interface PaxosRecovery {
  /** Fully verified snapshot file to load before applying entries, or `undefined` if none is needed. */
  readonly snapshot: PaxosSnapshotInfo | undefined
  /** The index of the first entry that neither the snapshot nor the state machine reflects. */
  readonly replayFrom: number
  /** Membership before {@link replayFrom}, if the snapshot or state machine recorded one. */
  readonly membership: Uint8Array | undefined
  /** Newer snapshots that were skipped as unusable. They remain on disk for the operator to inspect. */
  readonly unusable: readonly UnusableSnapshot[]
  /** The torn write that was discarded when the log was opened, if any. */
  readonly discardedTail: DiscardedTail | undefined
}

/** See `PaxosStorage.recover`. */
export async function recoverPaxos<T, S>(
  core: PaxosCore<T, S>,
  calls: PaxosSnapshotCalls<T, S>,
  options: ReadSnapshotOptions,
): Promise<PaxosRecovery> {
  const { log, stateMachine, covers } = core
  try {
    readSignalOf(options)?.throwIfAborted()
    if (core.isStrict) assertPaxosStateIntact(core.stored())
    const applied = core.durableApplied()
    const { plan, unusable } = await planPaxosRecovery(core, applied, options)
    const snapshot = plan.kind === 'restore' ? plan.snapshot : undefined
    const replayFrom = (snapshot ?? applied)?.index ?? 0
    const membership =
      snapshot === undefined
        ? membershipOf(stateMachine, replayFrom, { name: log.name, snapshots: covers.snapshots })
        : snapshot.membership
    raiseDecidedIdx(core, replayFrom)
    if (core.isStrict) await removeUninstalled(core, calls, options)
    return {
      snapshot: snapshot && toPaxosInfo(snapshot),
      replayFrom,
      membership,
      unusable: unusable.filter(({ id }) => id > (snapshot?.id ?? '')),
      discardedTail: log.discardedTail,
    }
  } catch (error) {
    throw reportRecoveryFailure(log, error)
  }
}

/** A crash can lose the decided index. Raising it to the state needs no flush, because each recovery does so. */
export function raiseDecidedIdx<T, S>(core: PaxosCore<T, S>, index: number): void {
  if (index > core.decidedIdx())
    core.write(paxosOperationNames.setDecidedIdx, [{ kind: 'setDecidedIdx', index }])
}

async function planPaxosRecovery<T, S>(
  core: PaxosCore<T, S>,
  applied: LogId | undefined,
  options: ReadSnapshotOptions,
) {
  const log = { kind: 'storage', view: core.view(), canInstall: () => false } as const
  const { snapshots } = core.covers
  try {
    if (snapshots === undefined) return { plan: planRecovery(log, { candidates: [] }, applied), unusable: [] }
    return await planVerifiedRecovery(log, snapshots, applied, options)
  } catch (error) {
    // The error of a gap advises rebuilding the node, which is wrong while the log has a snapshot of its own.
    const isGap = error instanceof ReplicaMismatchError && error.kind === 'gap' && error.cause === undefined
    if (!isGap || !core.hasCurrentSnapshot()) throw error
    const message =
      `Cannot recover log "${core.log.name}" from a snapshot file: its snapshot was stored with setSnapshot(). ` +
      'Restore getSnapshot() yourself, and replay the entries from getCompactedIdx() on'
    throw new InvalidArgumentError('snapshot', message)
  }
}

/**
 * A file beyond the decided index was received, but not installed. Once the log had decided that far, it would
 * pass for a snapshot that the state has reached, and a trim through it would remove entries that the state needs.
 */
async function removeUninstalled<T, S>(
  core: PaxosCore<T, S>,
  calls: PaxosSnapshotCalls<T, S>,
  { signal }: ReadSnapshotOptions,
): Promise<void> {
  const findUninstalled = () =>
    (core.covers.snapshots?.inspectAll() ?? []).filter(
      ({ id }) => (parseSnapshotId(id)?.index ?? 0) > core.view().committedIndex,
    )
  if (findUninstalled().length === 0) return
  // A running installation has such a file too, so wait for it.
  await calls.inTurn(async () => {
    for (const { id } of findUninstalled()) await core.snapshots.remove(id)
  }, signal)
}
