/** Finds the state machine and snapshots of each log, and checks that the node can start. */

import { basename, dirname, join, sep } from 'node:path'
import { CorruptionError, ReplicaMismatchError } from '../../base/index.ts'
import { assertRaftStateIntact, toRecoveryLog } from '../../storage/raft/index.ts'
import type { SnapshotInfo } from '../../storage/snapshots/index.ts'
import { planRecovery } from '../../storage/snapshots/index.ts'
import { CliUsageError } from '../errors.ts'
import type { PositionedEntry } from '../extension.ts'
import type { LogPositions } from './engines.ts'
import { scanEntries } from './entries.ts'
import type { StoreLocation } from './find-stores.ts'
import { LogOnDisk } from './log-store.ts'
import { type InspectedState, type IntegrityError, isIntegrityError, type Store, tryRead } from './store.ts'

export interface OpenStore {
  readonly location: StoreLocation
  readonly store: Store
}

export interface NodeStores {
  readonly location: StoreLocation
  readonly log: LogOnDisk
  /** The applied position of the state machine in `state/`, if there is a readable one. */
  readonly state: InspectedState | undefined
  /** The snapshots in `snapshots/`, newest first. */
  readonly snapshots: readonly SnapshotInfo[]
}

const layout =
  'A node keeps its log in DIR, its snapshots in DIR/snapshots and its state machine in DIR/state'

/**
 * Returns a node for each readable log.
 *
 * @throws {CliUsageError} If the stores are not in the node layout. A single store may be anywhere.
 */
export function findNodes(stores: readonly OpenStore[]): NodeStores[] {
  const locations = stores.map(({ location }) => location)
  for (const location of locations) assertLayout(location, locations)
  return stores.flatMap(({ location, store: log }) => {
    if (!(log instanceof LogOnDisk)) return []
    const find = (role: StoreLocation['role']): Store | undefined =>
      stores.find(
        ({ location: other }) =>
          other.role === role && other.relativePath === join(location.relativePath, role),
      )?.store
    const snapshots = find('snapshots')?.snapshots ?? []
    return {
      location,
      log,
      state: find('state')?.applied,
      // Paxos entries have no terms, so only the index of a snapshot relates it to the log.
      snapshots: log.engine.raft ? snapshots : snapshots.map((info) => ({ ...info, term: 0 })),
    }
  })
}

function assertLayout({ directory, relativePath, role }: StoreLocation, all: readonly StoreLocation[]): void {
  if (role === 'log' || (relativePath === '.' && all.length === 1)) return
  const parent = dirname(relativePath)
  const logs = all.filter((other) => other.role === 'log').map((log) => log.relativePath)
  const owners = logs.filter((path) => path === parent).length
  // If there is no log at all, the log has been lost. That is not a layout error, and the remaining stores
  // can still be checked.
  const isLogLost = !logs.some((path) => parent === '.' || `${path}${sep}`.startsWith(`${parent}${sep}`))
  if (basename(relativePath) === role && (owners === 1 || isLogLost)) return
  const problem = owners > 1 ? `could belong to any of ${owners} logs` : 'is not part of a node'
  throw new CliUsageError(
    `The ${role === 'state' ? 'state machine' : 'snapshot store'} in ${directory} ${problem}. ${layout}, with one log per DIR. Move the store, or link it into place`,
  )
}

/** Returns whether `location` is part of a node whose log is missing. */
export function lacksLog({ relativePath, role }: StoreLocation, stores: readonly OpenStore[]): boolean {
  const isOwner = ({ location }: OpenStore) =>
    location.role === 'log' && location.relativePath === dirname(relativePath)
  return role !== 'log' && relativePath !== '.' && !stores.some(isOwner)
}

/** Returns the error that the node would fail to start with, if any. */
export function findInconsistency(node: NodeStores): IntegrityError | undefined {
  return tryRead(() => assertRecovers(node)) ?? undefined
}

function assertRecovers({ log, state, snapshots: candidates }: NodeStores): void {
  const { raft, positions: view, hasOwnSnapshot } = log.engine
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
  const storeId = records?.recovery?.storeId ?? ''
  if (state?.storeId === undefined || state.storeId === storeId) return
  const origin = state.storeId ? `belongs to store ${state.storeId}` : 'was created without an engine'
  const detail = `the state ${origin}, but the log has ${storeId ? `ID ${storeId}` : 'no ID'}. Use the state directory of this node`
  throw new ReplicaMismatchError('cluster', view.name, undefined, detail)
}

export function isGap(error: IntegrityError | undefined): boolean {
  return error instanceof ReplicaMismatchError && error.kind === 'gap'
}

/** Returns whether the node can start only with a state that its application keeps somewhere else. */
export function needsExternalState(node: NodeStores): boolean {
  const recovery = node.log.records?.recovery
  return (
    node.state === undefined &&
    (recovery === undefined || recovery.minStateIndex !== undefined) &&
    isGap(findInconsistency(node))
  )
}

/** Describes the state that a node needs if it {@link needsExternalState}. */
export function describeExternalState({ log: { engine, records } }: NodeStores): string {
  const from = records?.recovery?.minStateIndex ?? engine.positions?.purgeBoundary.index
  return `the node can start only with a state kept elsewhere, whose applied index is from ${from} to ${engine.positions?.lastIndex}`
}
