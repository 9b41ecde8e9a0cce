/** Reconciles the machine, the control state and the log after a restart or a snapshot install. */
import assert from 'node:assert/strict'
import { CorruptionError, HoldfastError, ReplicaMismatchError } from 'holdfast'
import {
  assertMachineUnused,
  canReplay,
  checkIndex,
  findStorageFailure,
  markMachineUsed,
  planVerifiedRecovery,
  restoreMachine,
  writeReserved,
} from 'holdfast/internal'
import type { LogTermView, SnapshotInfo, SnapshotStore } from 'holdfast/raft'
import type { MachineDisk, MachineOwner, Position, StoredPosition } from 'holdfast/state-machine'
import {
  type ControlRecord,
  type ControlSettings,
  ControlState,
  controlRecordKey,
  decodeControlRecord,
  type ReplicaMembership,
} from './control-state.ts'
import { MachineVersionError, toMachineFailure } from './errors.ts'
import { applicationMachineOf } from './machine.ts'
import type { ReplicaSettings } from './options.ts'
import type { ReplicaEntry, ReplicaLog } from './replica-log.ts'

/** A snapshot that a replica wrote. */
export interface ReplicaSnapshot extends SnapshotInfo {
  readonly control: Uint8Array
}

/** The log metadata key of the ID that is passed to `MachineDisk.open`. */
export const replicaStoreIdKey = 'holdfast.replica.store_id'

const replayBytes = 1024 * 1024

/** Returns the log's random ID. A new ID is made durable first, because the machine may record it. */
export async function loadStoreId({ log, runtime }: ReplicaSettings): Promise<string> {
  const stored = log.metadata.getMeta(replicaStoreIdKey)
  if (stored !== undefined) return Buffer.from(stored).toString()
  const storeId = runtime.random().toString(16)
  log.metadata.defer([writeReserved(replicaStoreIdKey, Buffer.from(storeId))])
  await log.flush(0)
  return storeId
}

/** Lists the snapshots from which the log continues, newest first. */
export function matchingSnapshots({ log, snapshots }: ReplicaSettings): ReplicaSnapshot[] {
  return snapshots
    .list()
    .filter((info): info is ReplicaSnapshot => info.control !== undefined && log.contains(info))
}

/**
 * Opens an on-disk machine. Returns the control state at the machine's position, restoring the machine from a
 * snapshot if necessary. If that fails, the machine is closed again.
 *
 * @throws {ReplicaMismatchError} If the machine does not match the log, or no snapshot closes a gap.
 * @throws {InvalidArgumentError} If a machine in memory has been used, and no snapshot replaces its state.
 */
export async function recoverMachine(settings: ReplicaSettings, owner: MachineOwner): Promise<ControlState> {
  const { log, snapshots, name, machine } = settings
  const { disk } = machine
  const stored = await disk?.open(owner)
  let opened = disk
  try {
    if (disk)
      for (const field of ['index', 'term', 'time'] as const)
        checkIndex(`machine.disk.open().${field}`, stored?.[field])
    const bytes = stored && log.metadata.getMeta(controlRecordKey)
    const controlRecord = bytes && decodeControlRecord(bytes, name)
    const { plan } = await planVerifiedRecovery(
      { kind: 'engine', view: log, controlRecord: controlRecord?.position },
      snapshots,
      stored,
    )
    if (plan.kind === 'restore') {
      // The log no longer has the entries that follow the machine's state, so that state is useless. Discard
      // it first, because the disk may have no room for both it and the restored state.
      if (disk?.discard && stored && stored.index > 0 && stored.index < log.purgeBoundary.index) {
        opened = undefined
        await closeMachine(disk)
        await disk.discard()
        await disk.open(owner)
        opened = disk
      }
      return await restoreSnapshot(settings, plan.snapshot as ReplicaSnapshot)
    }
    if (stored === undefined) {
      assertMachineUnused(applicationMachineOf(machine))
      return new ControlState(settings)
    }
    const control = replayControlState(settings, {
      log,
      controlRecord,
      snapshot: plan.snapshot,
      stored,
      entries: (from, to) => log.entries(from, to, replayBytes),
    })
    assertVersionSupported(settings, control.position)
    return control
  } catch (error) {
    await Promise.allSettled([opened?.close()])
    throw error
  }
}

/** Ignores a storage error in the close, because the log has every command that the machine has not made durable. */
export async function closeMachine(disk: MachineDisk | undefined): Promise<void> {
  try {
    await disk?.close()
  } catch (error) {
    if (!(error instanceof HoldfastError) && findStorageFailure(error) === undefined) throw error
  }
}

/**
 * Deletes the log's control record, so that recovery starts from the control record of a snapshot. The
 * deletion is durable after the next flush.
 */
export function discardControlRecord(log: ReplicaLog): void {
  log.metadata.defer([writeReserved(controlRecordKey, undefined)])
}

/**
 * Returns the newest membership in the log's control record and the snapshots that are readable, without
 * opening the machine. The log may hold later changes.
 */
export function storedMembership(log: ReplicaLog, snapshots: SnapshotStore): ReplicaMembership | undefined {
  const records = snapshots.list().map(({ control }) => control)
  try {
    records.push(log.metadata.getMeta(controlRecordKey))
  } catch (error) {
    if (!(error instanceof CorruptionError)) throw error
  }
  return records
    .flatMap((bytes) => (bytes && decodeControlRecord(bytes, log.name).membership) ?? [])
    .sort((a, b) => b.index - a.index)[0]
}

/**
 * Deletes a control record that is ahead of the machine, because it describes a state that was lost. If it
 * were kept, the rebuilt state would count as durable on reaching that index, without a sync (rule R2).
 */
export function discardLostControlRecord(
  { log, name, machine }: ReplicaSettings,
  appliedIndex: number,
): void {
  const controlRecord = machine.disk && log.metadata.getMeta(controlRecordKey)
  if (controlRecord && decodeControlRecord(controlRecord, name).position.index > appliedIndex)
    discardControlRecord(log)
}

interface Replay {
  readonly log: LogTermView
  readonly controlRecord: ControlRecord | undefined
  /** The snapshot of the recovery plan, if it has one. */
  readonly snapshot: SnapshotInfo | undefined
  readonly stored: StoredPosition
  /** Returns a non-empty prefix of the entries in `[from, to)`. */
  entries(from: number, to: number): Iterable<ReplicaEntry>
}

/**
 * Carries out a `resume` plan: replays entries from a control record up to `stored`, without calling the machine.
 *
 * @throws {ReplicaMismatchError} If the replay ends at another time than the machine has recorded.
 */
export function replayControlState(
  settings: ControlSettings,
  { log, controlRecord, snapshot, stored, entries }: Replay,
): ControlState {
  const { name } = settings
  const records = [controlRecord, snapshot?.control && decodeControlRecord(snapshot.control, name)]
  const control = new ControlState(
    settings,
    records.find((record) => canReplay(log, record?.position, stored)),
  )
  while (control.position.index < stored.index) {
    const from = control.position.index + 1
    for (const entry of entries(from, stored.index + 1)) control.advance(entry)
    assert(control.position.index >= from, 'the log must contain every entry after its purge boundary')
  }
  // Unrelated clusters often agree on an index and term, but hardly ever on the time as well.
  if (control.position.time !== stored.time) {
    const detail = `at index ${stored.index} the state machine has time ${stored.time}, but the log has time ${control.position.time}. Use the state directory of this node`
    throw new ReplicaMismatchError('cluster', name, undefined, detail)
  }
  return control
}

/** Replaces the machine's state with `snapshot` and returns the snapshot's control state. */
export async function restoreSnapshot(
  settings: ReplicaSettings,
  snapshot: ReplicaSnapshot,
): Promise<ControlState> {
  const record = decodeControlRecord(snapshot.control, settings.name)
  const at = { ...record.position, version: record.dataVersion ?? record.position.version }
  assertVersionSupported(settings, at)
  const reader = settings.snapshots.open(snapshot.id)
  const chunks = reader[Symbol.asyncIterator]()
  try {
    markMachineUsed(applicationMachineOf(settings.machine))
    await restoreMachine(settings.machine, () => chunks.next(), at)
    return new ControlState(settings, record)
  } catch (error) {
    throw reader.errored ?? toMachineFailure(snapshot.index, error)
  } finally {
    reader.destroy()
  }
}

/** @throws {MachineVersionError} If the machine does not implement the version in force at `position`. */
export function assertVersionSupported(settings: ReplicaSettings, position: Position): void {
  const { version, revision } = position
  // Before the first command, no state exists that older rules could have produced.
  if (version > settings.version || (version < settings.minVersion && revision > 0))
    throw new MachineVersionError(position, settings)
}
