/** Matches logs with their state machines and snapshots, and checks that each node can start. */
import { sep } from 'node:path'
import { ReplicaMismatchError } from '../../errors.ts'
import { assertFits, isUntold, type LogId, type SnapshotInfo } from '../../raft/index.ts'
import { noLogId } from '../../raft/records.ts'
import { assertWhole, fitOf } from '../../raft/recovery.ts'
import type { CutRequest } from './engines.ts'
import type { StorePlace } from './find-stores.ts'
import { type Gap, LogOnDisk } from './log-store.ts'
import { type Defect, orDefect, type Store } from './store.ts'

export interface OpenStore {
  readonly place: StorePlace
  readonly store: Store
}

export interface NodeStores {
  readonly place: StorePlace
  readonly log: LogOnDisk
  /** The applied positions of the state machines that may belong to the log. */
  readonly states: readonly LogId[]
  readonly snapshots: readonly SnapshotInfo[]
  /** Whether these are known to belong to this log, so that the log may be adjusted to them. */
  readonly isPaired: boolean
}

/** Assigns each state machine and snapshot store to the nearest log in the directory tree. */
export function groupIntoNodes(stores: readonly OpenStore[]): NodeStores[] {
  const logs = stores.flatMap(({ place, store }) =>
    store instanceof LogOnDisk ? [{ place, log: store }] : [],
  )
  const companions = stores
    .filter(({ place }) => place.role !== 'log')
    .map(({ place, store }) => {
      const best = Math.max(...logs.map((log) => proximity(log.place, place)))
      return { store, owners: logs.filter((log) => proximity(log.place, place) === best) }
    })
  return logs.map((node) => {
    const own = companions.filter(({ owners }) => owners.includes(node))
    const states = own.flatMap(({ store }) => store.applied ?? [])
    const { raft, positions } = node.log.engine
    // Snapshot indexes have a known meaning only under Raft or under a state machine.
    const isUnderstood = raft !== undefined || (positions !== undefined && states.length > 0)
    const isPaired = isUnderstood && states.length <= 1 && own.every(({ owners }) => owners.length === 1)
    return { ...node, states, snapshots: own.flatMap(({ store }) => store.snapshots ?? []), isPaired }
  })
}

/** Counts the shared path components. Among equals, a log that contains the store wins. */
function proximity(log: StorePlace, store: StorePlace): number {
  const components = ({ relativePath }: StorePlace): string[] =>
    relativePath === '.' ? [] : relativePath.split(sep)
  const [outer, inner] = [components(log), components(store)]
  const shared = outer.findIndex((name, at) => name !== inner[at])
  return shared < 0 ? outer.length + 0.5 : shared
}

/** Returns the error that the node would fail to start with, if any. */
export function findInconsistency({ log, states, snapshots, isPaired }: NodeStores): Defect | undefined {
  const { raft, positions } = log.engine
  if (positions === undefined || (raft === undefined && states.length === 0)) return undefined
  const mismatchAt = (at: LogId): Defect | undefined => orDefect(() => assertFits(positions, at)) ?? undefined
  const internal = raft && orDefect(() => assertWhole(raft))
  if (internal) return internal
  const [applied] = states
  if (applied === undefined || !isPaired) {
    const canStart =
      states.some((at) => !mismatchAt(at)) ||
      snapshots.some((at) => (raft ? fitOf(raft, at) !== 'foreign' : !mismatchAt(at)))
    return canStart ? undefined : mismatchAt(noLogId)
  }
  const mismatch = mismatchAt(applied)
  const canCatchUp = isGap(mismatch) && snapshots.some((at) => !mismatchAt(at))
  return canCatchUp || isUntold(positions.lastIndex, applied, snapshots) ? undefined : mismatch
}

export function isGap(defect: Defect | undefined): boolean {
  return defect instanceof ReplicaMismatchError && defect.kind === 'gap'
}

/** Returns whether the node can start only with a state that its application keeps somewhere else. */
export function needsExternalState(node: NodeStores): boolean {
  return node.states.length === 0 && !node.log.engine.raft?.isClusterMember && isGap(findInconsistency(node))
}

/** Returns the furthest position that the node has without its log. */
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
  if (base === undefined || engine.positions === undefined) return prefix
  const { indexAfter, term } = engine.positions
  const from = indexAfter(base)
  const isMatch = term(base.index) === base.term
  if (from < prefix.from || (from <= prefix.to && isMatch && !mustRebase)) return prefix
  // If the entry at the base is lost, its term may be unknown, and the next entry's term decides.
  const isBaseLost = gaps.some((gap) => gap.from < from && from <= gap.to)
  return isMatch || (isBaseLost && term(from) >= base.term)
    ? { ...runFrom(from, true), base }
    : { from, to: from, base }
}
