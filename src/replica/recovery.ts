/** Reconciles the machine, the control state and the log after a restart or a snapshot install. */
import assert from 'node:assert/strict'
import { ReplicaMismatchError, SnapshotError } from '../base/index.ts'
import { assertConsistent } from '../raft/index.ts'
import type { SnapshotInfo, UnusableSnapshot } from '../snapshots/index.ts'
import { ControlState, decodeControlRecord, replicaCheckpointKey } from './control-state.ts'
import { MachineVersionError, toMachineFailure } from './errors.ts'
import type { ReplicaSettings } from './options.ts'
import type { Position, StoredPosition } from './state-machine.ts'

/** A snapshot that a replica wrote. */
export interface ReplicaSnapshot extends SnapshotInfo {
  readonly control: Uint8Array
}

/** The log metadata key of the ID that is passed to `MachineDisk.open`. */
export const replicaStoreIdKey = 'replica.store_id'

const replayBytes = 1024 * 1024

/** Returns the log's random ID. A new ID is made durable first, because the machine may record it. */
export async function loadStoreId({ log, runtime }: ReplicaSettings): Promise<string> {
  const stored = log.metadata.getMeta(replicaStoreIdKey)
  if (stored !== undefined) return Buffer.from(stored).toString()
  const storeId = runtime.random().toString(16)
  log.metadata.defer([{ kind: 'setMeta', key: replicaStoreIdKey, value: Buffer.from(storeId) }])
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
 * Returns the control state at the machine's position, restoring the machine from a snapshot if necessary.
 *
 * @param stored The position of an on-disk machine, or `undefined` for an in-memory one.
 * @throws {ReplicaMismatchError} If the machine does not match the log, or no snapshot closes a gap.
 */
export async function recoverControlState(
  settings: ReplicaSettings,
  stored: StoredPosition | undefined,
): Promise<ControlState> {
  const { log, snapshots } = settings
  if (stored !== undefined && stored.index >= log.purgeBoundary.index) {
    assertConsistent(log, stored)
    const control = replayControlState(settings, stored)
    if (control !== undefined) return control
  }
  const unusable: UnusableSnapshot[] = [...snapshots.unusable()]
  for (const snapshot of matchingSnapshots(settings)) {
    try {
      // Verify first, so that the machine never sees corrupt data and an older snapshot can still be used.
      await snapshots.verify(snapshot.id)
    } catch (error) {
      if (!(error instanceof SnapshotError)) throw error
      unusable.push({ id: snapshot.id, error })
      continue
    }
    return await restoreSnapshot(settings, snapshot)
  }
  assertConsistent(log, stored ?? { index: 0, term: 0 }, unusable)
  if (stored === undefined) return new ControlState(settings)
  throw staleStateError(log.name, stored.index)
}

/**
 * Deletes a checkpoint that is ahead of the machine, because it describes a state that was lost. If it were
 * kept, the rebuilt state would count as durable on reaching that index, without a sync (rule R2).
 */
export function discardLostCheckpoint({ log, name, machine }: ReplicaSettings, appliedIndex: number): void {
  const checkpoint = machine.disk && log.metadata.getMeta(replicaCheckpointKey)
  if (checkpoint && decodeControlRecord(checkpoint, name).position.index > appliedIndex)
    log.metadata.defer([{ kind: 'deleteMeta', key: replicaCheckpointKey }])
}

export function staleStateError(log: string, index: number): ReplicaMismatchError {
  const detail = `the state at index ${index} is older than the last checkpoint, and no snapshot covers the gap. Restore the current state directory, or rebuild this node`
  return new ReplicaMismatchError('gap', log, index + 1, detail)
}

/** Replays entries from the newest control record up to `stored`, without calling the machine. */
function replayControlState(settings: ReplicaSettings, stored: StoredPosition): ControlState | undefined {
  const { log, name } = settings
  const boundary = log.purgeBoundary.index
  const [record] = [
    log.metadata.getMeta(replicaCheckpointKey),
    ...matchingSnapshots(settings).map(({ control }) => control),
  ]
    .flatMap((bytes) => (bytes === undefined ? [] : [decodeControlRecord(bytes, name)]))
    .filter(({ position }) => boundary <= position.index && position.index <= stored.index)
    .sort((a, b) => b.position.index - a.position.index)
  if (record === undefined && boundary > 0) return undefined
  const control = new ControlState(settings, record)
  while (control.position.index < stored.index) {
    const entries = log.entries(control.position.index + 1, stored.index + 1, replayBytes)
    assert(entries.length > 0, 'the log must contain every entry after its purge boundary')
    for (const entry of entries) control.advance(entry)
  }
  // Unrelated clusters often agree on an index and term, but hardly ever on the time as well.
  if (control.position.time !== stored.time) {
    const detail = `at index ${stored.index} the state machine has time ${stored.time}, but the log has time ${control.position.time}. Use the state directory of this node`
    throw new ReplicaMismatchError('cluster', name, undefined, detail)
  }
  assertVersionSupported(settings, control.position)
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
  // Omit `return`, so that a machine that stops early does not close the stream before it is verified.
  const data = { [Symbol.asyncIterator]: () => ({ next: () => chunks.next() }) }
  try {
    await settings.machine.restore(data, at)
    for await (const _ of data);
    if (reader.errored) throw reader.errored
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
