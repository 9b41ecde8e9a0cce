/** Matches logs with their state machines and snapshots, and checks that each node can start. */

import { join, sep } from 'node:path'
import { CorruptionError, ReplicaMismatchError } from '../../base/index.ts'
import type { LogId, SnapshotInfo } from '../../raft/index.ts'
import { assertRaftStateIntact, toRecoveryLog } from '../../raft/internal.ts'
import type { ReplicaEntry } from '../../replica/index.ts'
import { decodeControlRecord, replayControlState } from '../../replica/internal.ts'
import { planRecovery } from '../../snapshots/index.ts'
import { InconclusiveError } from '../usage-error.ts'
import type { CutRequest, LogPositions } from './engines.ts'
import { scanEntries } from './entries.ts'
import type { StoreLocation } from './find-stores.ts'
import { type Gap, LogOnDisk } from './log-store.ts'
import type { ReplicaRecords } from './replica-records.ts'
import { type InspectedState, type IntegrityError, isIntegrityError, type Store, tryRead } from './store.ts'

export interface OpenStore {
  readonly location: StoreLocation
  readonly store: Store
}

export interface NodeStores {
  readonly location: StoreLocation
  readonly log: LogOnDisk
  /** The applied positions of the state machines that may belong to the log. */
  readonly states: readonly InspectedState[]
  readonly snapshots: readonly SnapshotInfo[]
  /** Whether `states` and `snapshots` certainly belong to this log. Only then may it be cut to match. */
  readonly isPaired: boolean
}

/**
 * Assigns state machines and snapshot stores to logs. A replica's state records the ID of its log. For other
 * stores, only the directory tree can decide. Where it does not, a store is shared among the candidates,
 * which are left unpaired.
 */
export function groupIntoNodes(stores: readonly OpenStore[]): NodeStores[] {
  const logs = stores.filter(({ location }) => location.role === 'log')
  const companions = stores
    .filter(({ location }) => location.role !== 'log')
    .map((open) => ({ ...open, owners: candidateOwners(open.location, recordedOwners(open, logs)) }))
  const exclusive = (log: OpenStore, role: StoreLocation['role']) =>
    companions.filter(
      ({ location, owners }) => location.role === role && owners.length === 1 && owners[0] === log,
    )
  const assign = (log: OpenStore, role: StoreLocation['role']) => {
    const own = exclusive(log, role)
    if (own.length > 0) return { stores: own, isCertain: own.length === 1 }
    const shared = companions.filter(({ location, owners }) => location.role === role && owners.includes(log))
    const claimants = logs.filter(
      (other) =>
        shared.some(({ owners }) => owners.includes(other)) &&
        exclusive(other, role).length === 0 &&
        (positionsOf(other)?.purgeBoundary.index ?? 0) > 0,
    )
    // If purged logs outnumber the shared stores, assign none, because any of the logs may lack a store.
    return { stores: claimants.length > shared.length ? [] : shared, isCertain: shared.length === 0 }
  }
  return logs.flatMap((open) => {
    const { location, store: log } = open
    if (!(log instanceof LogOnDisk)) return []
    const [state, snapshot] = [assign(open, 'state'), assign(open, 'snapshots')]
    const states = state.stores.flatMap(({ store }) => store.applied ?? [])
    const snapshots = snapshot.stores.flatMap(({ store }) => store.snapshots ?? [])
    // Snapshot indexes have a known meaning only under Raft, a replica or a state machine.
    const isUnderstood =
      (log.engine.raft ?? log.engine.replica) !== undefined ||
      (log.engine.positions !== undefined && states.length > 0)
    return [
      { location, log, states, snapshots, isPaired: isUnderstood && state.isCertain && snapshot.isCertain },
    ]
  })
}

/** Returns the logs with the ID that a state has recorded, or all logs if there are none. */
function recordedOwners({ store: { applied } }: OpenStore, logs: readonly OpenStore[]): readonly OpenStore[] {
  const owners = logs.filter(
    ({ store }) =>
      applied?.storeId && store instanceof LogOnDisk && store.engine.replica?.storeId === applied.storeId,
  )
  return owners.length > 0 ? owners : logs
}

/** Returns the Raft or Paxos logs closest in the directory tree, and any plain log at least as close. */
function candidateOwners({ relativePath, role }: StoreLocation, logs: readonly OpenStore[]): OpenStore[] {
  const standard = logs.filter(
    ({ location }) => role === 'snapshots' && relativePath === join(location.relativePath, 'snapshots'),
  )
  if (standard.length > 0) return standard
  const components = relativePath.split(sep)
  const sharedComponents = ({ location }: OpenStore): number =>
    [...location.relativePath.split(sep), ''].findIndex((name, at) => name !== components[at])
  const nearest = Math.max(0, ...logs.filter(positionsOf).map(sharedComponents))
  return logs.filter((log) => sharedComponents(log) >= nearest)
}

function positionsOf({ store }: OpenStore): LogPositions | undefined {
  return store instanceof LogOnDisk ? store.engine.positions : undefined
}

/**
 * Returns the error that the node would fail to start with, if any.
 *
 * @param checkpoint Replaces the replica's checkpoint.
 */
export function findInconsistency(
  node: NodeStores,
  checkpoint: ReplicaRecords['checkpoint'] = node.log.engine.replica?.checkpoint,
): IntegrityError | undefined {
  // If no state certainly belongs to this node, also try to recover from an empty state.
  const states = node.isPaired && node.states.length > 0 ? node.states : [undefined, ...node.states]
  const errors = states.map((state) => tryRead(() => assertRecovers(node, state, checkpoint)) ?? undefined)
  return errors.includes(undefined) ? undefined : errors[0]
}

function assertRecovers(
  { log, snapshots: candidates }: NodeStores,
  state: InspectedState | undefined,
  checkpoint: ReplicaRecords['checkpoint'],
): void {
  const { raft, positions: view, replica, hasOwnSnapshot } = log.engine
  if (view === undefined) return
  if (raft) assertRaftStateIntact(raft)
  assertOwnState(log, state)
  if (replica === undefined) {
    // The snapshot in a Paxos log's metadata stands for a state at the start of the log.
    const applied = state ?? (hasOwnSnapshot ? view.purgeBoundary : undefined)
    const storage = raft ? toRecoveryLog(raft) : ({ kind: 'storage', view, canInstall: () => false } as const)
    planRecovery(storage, { candidates }, applied)
    return
  }
  const plan = planRecovery(
    { kind: 'replica', view, checkpoint: checkpoint?.position },
    { candidates },
    state,
  )
  if (plan.kind === 'restore' || state === undefined) return
  // Only the position matters here, so membership changes are ignored.
  const settings = {
    name: view.name,
    clusterId: '',
    initialMembership: undefined,
    reduceMembership: () => undefined,
  }
  replayControlState(settings, {
    log: view,
    // Decode a copy, because the replay changes the record.
    checkpoint: checkpoint && decodeControlRecord(checkpoint.bytes, view.name),
    snapshot: plan.snapshot,
    stored: state,
    entries: (index) => [readEntry(log, view, index)],
  })
}

/** @throws {CorruptionError} If the entry at a state machine's `index` is missing or corrupt. */
function readEntry({ view, engine }: LogOnDisk, positions: LogPositions, index: number): ReplicaEntry {
  const from = positions.indexAfter({ index: index - 1, term: 0 })
  const [found] = scanEntries(view, engine, { from, to: from + 1 })
  if (isIntegrityError(found)) throw found
  if (found === undefined)
    throw new CorruptionError({ log: view.name, index: from }, `entry ${from} is missing`)
  return positions.toEntry(found)
}

/** @throws {ReplicaMismatchError} If the state was not created by this log's replica. */
export function assertOwnState({ view, engine }: LogOnDisk, state: InspectedState | undefined): void {
  const storeId = engine.replica?.storeId ?? ''
  if (state?.storeId === undefined || state.storeId === storeId) return
  const origin = state.storeId ? `belongs to store ${state.storeId}` : 'was created without a replica'
  const detail = `the state ${origin}, but the log has ${storeId ? `ID ${storeId}` : 'no ID'}. Use the state directory of this node`
  throw new ReplicaMismatchError('cluster', view.name, undefined, detail)
}

export function isGap(error: IntegrityError | undefined): boolean {
  return error instanceof ReplicaMismatchError && error.kind === 'gap'
}

/** Returns whether the node can start only with a state that its application keeps somewhere else. */
export function needsExternalState(node: NodeStores): boolean {
  const { replica } = node.log.engine
  return (
    (node.states.length === 0 || !node.isPaired) &&
    (replica === undefined || replica.checkpoint !== undefined) &&
    isGap(findInconsistency(node))
  )
}

/** @throws {InconclusiveError} If the node {@link needsExternalState}. */
export function assertSelfContained(node: NodeStores): void {
  if (!needsExternalState(node)) return
  const advice = node.log.engine.replica
    ? 'If the machine keeps its own database, take a snapshot with member.snapshot() first. Or stop the node, copy the database yourself, and'
    : 'If the application manages its own state,'
  throw new InconclusiveError(
    `The log in "${node.location.relativePath}" starts at entry ${node.log.view.firstIndex}, and no state machine or ` +
      "snapshot in the directory is known to cover the earlier entries. Specify a directory with all of the node's " +
      `stores. ${advice} pass --external-state to backup or salvage`,
  )
}

/** Describes the state that a node needs if it {@link needsExternalState}. */
export function describeExternalState({ log: { engine } }: NodeStores): string {
  const from = engine.replica?.checkpoint?.position ?? engine.positions?.purgeBoundary
  return `the node can start only with a state kept elsewhere, whose applied index is from ${from?.index} to ${engine.positions?.lastIndex}`
}

/** Represents a replica's own database by the last checkpoint, which the database is known to include. */
export function withExternalState(node: NodeStores): NodeStores {
  const checkpoint = node.log.engine.replica?.checkpoint
  return checkpoint && node.states.length === 0 ? { ...node, states: [checkpoint.position] } : node
}

/** Returns the highest position covered by the node's state machine or snapshots. */
export function coveredPosition({ states, snapshots, isPaired }: NodeStores): LogId | undefined {
  return isPaired ? [...states, ...snapshots].sort((a, b) => b.index - a.index)[0] : undefined
}

/**
 * Chooses the contiguous range of the log from which the node can start. If a state or snapshot covers a gap,
 * the range starts after that position, which preserves the entries beyond the gap.
 */
export function usableRange(node: NodeStores, gaps: readonly Gap[], mustRebase = false): CutRequest {
  const { view, engine } = node.log
  const runFrom = (from: number, isCovered: boolean): CutRequest => {
    const gap = gaps.find(({ to }) => !isCovered || to > from)
    return { from, to: Math.max(from, gap?.from ?? view.nextIndex) }
  }
  const first = Math.min(view.firstIndex, gaps.find(({ from, to }) => from < to)?.from ?? view.firstIndex)
  const isBelowFloor = (gaps[0]?.from ?? view.compactedIndex) < view.compactedIndex
  const prefix = isBelowFloor ? runFrom(Math.max(first, view.compactedIndex), true) : runFrom(first, false)
  const base = coveredPosition(node)
  if (engine.positions === undefined) return prefix
  const { indexAfter, term } = engine.positions
  if (base === undefined) {
    if (gaps.length === 0 || node.states.every((applied) => indexAfter(applied) <= prefix.to)) return prefix
    throw new InconclusiveError(
      `Cannot determine which state machine belongs to the log in ${node.location.directory}. Move that node's stores into a directory of their own`,
    )
  }
  const from = indexAfter(base)
  const isMatch = term(base.index) === base.term
  if (from < prefix.from || (from <= prefix.to && isMatch && !mustRebase)) return prefix
  // If the entry at the base is lost, its term may be unknown, and the next entry's term decides.
  const isBaseLost = gaps.some((gap) => gap.from < from && from <= gap.to)
  return isMatch || (isBaseLost && term(from) >= base.term)
    ? { ...runFrom(from, true), base }
    : { from, to: from, base }
}
