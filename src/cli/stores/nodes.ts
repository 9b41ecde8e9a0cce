/** Finds the state machine and snapshots of each log, and checks that the node can start. */

import { CorruptionError, ReplicaMismatchError } from '../../base/index.ts'
import { assertRaftStateIntact, toRecoveryLog } from '../../storage/raft/index.ts'
import type { SnapshotInfo } from '../../storage/snapshots/index.ts'
import { foreignSnapshotError, planRecovery } from '../../storage/snapshots/index.ts'
import type { PositionedEntry } from '../extension.ts'
import type { LogPositions } from './engines.ts'
import { scanEntries } from './entries.ts'
import type { StoreLocation } from './find-stores.ts'
import type { Layout, OpenStore } from './layout.ts'
import { LogOnDisk } from './log-store.ts'
import { type InspectedState, type IntegrityError, isIntegrityError, tryRead } from './store.ts'

export interface NodeStores {
  readonly location: StoreLocation
  readonly log: LogOnDisk
  /** The applied position of the state machine in `state/`, if there is a readable one. */
  readonly state: InspectedState | undefined
  /** The snapshots in `snapshots/`, newest first. */
  readonly snapshots: readonly SnapshotInfo[]
  /** The ID of another log that one of the snapshots has recorded, if any. */
  readonly foreignLogId: string | undefined
}

/** Returns a node for each readable log. */
export function findNodes(stores: readonly OpenStore[], { parts }: Layout): NodeStores[] {
  return stores.flatMap(({ location, store: log }) => {
    if (!(log instanceof LogOnDisk)) return []
    const { snapshots = [], logIds = [] } = parts.get(location)?.snapshots?.store ?? {}
    return {
      location,
      log,
      state: parts.get(location)?.state?.store.applied,
      // Paxos entries have no terms, so only the index of a snapshot relates it to the log.
      snapshots: log.engine.raft ? snapshots : snapshots.map((info) => ({ ...info, term: 0 })),
      foreignLogId: logIds.find((id) => id !== log.view.id),
    }
  })
}

/** Returns the error that the node would fail to start with, if any. */
export function findInconsistency(node: NodeStores): IntegrityError | undefined {
  return tryRead(() => assertRecovers(node)) ?? undefined
}

function assertRecovers({ log, state, snapshots: candidates, foreignLogId }: NodeStores): void {
  if (foreignLogId !== undefined) throw foreignSnapshotError(log.view, 'a snapshot', foreignLogId)
  const { raft, positions: view, hasOwnSnapshot, needsSnapshot } = log.engine
  if (view === undefined) return
  if (raft) assertRaftStateIntact(raft)
  if (log.hasUnknownRecords) return
  assertOwnState(log, state)
  const recovery = log.records?.recovery
  if (recovery) {
    recovery.assertRecovers({
      log: view,
      state,
      snapshots: candidates,
      readEntry: (index) => readEntry(log, view, index),
    })
    return
  }
  // The snapshot in a Paxos log's metadata stands for a state at the start of the log.
  const applied = state ?? (hasOwnSnapshot ? view.purgeBoundary : undefined)
  const storage = raft ? toRecoveryLog(raft) : ({ kind: 'storage', view, canInstall: () => false } as const)
  planRecovery(storage, { candidates }, applied)
  if (needsSnapshot) planRecovery(storage, { candidates }, undefined)
}

/** @throws {CorruptionError} If the entry at a state machine's `index` is missing or corrupt. */
function readEntry({ view, engine }: LogOnDisk, positions: LogPositions, index: number): PositionedEntry {
  const from = positions.indexAfter({ index: index - 1, term: 0 })
  const [found] = scanEntries(view, engine, { from, to: from + 1 })
  if (isIntegrityError(found)) throw found
  if (found === undefined)
    throw new CorruptionError({ log: view.name, index: from }, `entry ${from} is missing`)
  return positions.toEntry(found)
}

/** @throws {ReplicaMismatchError} If the state was not created by this log's engine. */
function assertOwnState({ view, records }: LogOnDisk, state: InspectedState | undefined): void {
  const engineId = records?.recovery?.storeId
  const storeId = engineId ?? view.id
  // An application may also apply its entries to a state that it has opened without any ID.
  if (state?.storeId === undefined || state.storeId === storeId || state.storeId === (engineId ?? '')) return
  const origin = state.storeId ? `belongs to store ${state.storeId}` : 'was created without an engine'
  const detail = `the state ${origin}, but the log has ID ${storeId}. Use the state directory of this node, and open it with that ID`
  throw new ReplicaMismatchError('cluster', view.name, undefined, detail)
}

export function isGap(error: IntegrityError | undefined): boolean {
  return error instanceof ReplicaMismatchError && error.kind === 'gap'
}

/** Returns whether the node can start only with a state or a snapshot that its application keeps somewhere else. */
export function needsExternalState(node: NodeStores): boolean {
  const recovery = node.log.records?.recovery
  return (
    (node.state === undefined || node.log.engine.needsSnapshot === true) &&
    (recovery === undefined || recovery.minStateIndex !== undefined) &&
    isGap(findInconsistency(node))
  )
}

/** Describes what a node lacks if it {@link needsExternalState}. */
export function describeExternalState({ log: { engine, records } }: NodeStores): string {
  if (engine.needsSnapshot)
    return 'no snapshot here covers the trimmed entries: the node can start only with a snapshot kept elsewhere'
  const from = records?.recovery?.minStateIndex ?? engine.positions?.purgeBoundary.index
  return `no state machine or snapshot here covers the purged entries: the node can start only with a state kept elsewhere, whose applied index is from ${from} to ${engine.positions?.lastIndex}`
}
