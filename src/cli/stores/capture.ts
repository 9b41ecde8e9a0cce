/**
 * Opens mutually consistent, pinned views of all stores in a directory, without stopping their owner.
 *
 * Each log is opened twice: before and after the state machines and snapshots. These only advance, so they
 * are not behind the start of the first view, and not beyond the end of the second. The second view is used
 * unless the node has meanwhile purged past them. The first view is then advanced to their position, like the
 * log of a follower that installs a snapshot. Either way, everything committed before the capture is
 * included.
 *
 * A replica also needs a control record at or before its state, but the log keeps only the latest one. If the
 * node writes a control record during the capture, the record comes from the first view.
 */

import { dirname } from 'node:path'
import { type Path, PinLostError, readLockFile } from '../../base/files/index.ts'
import { InconclusiveError } from '../errors.ts'
import { asUnreadable } from './bad-sectors.ts'
import type { CutRequest } from './engines.ts'
import { type DiscoveredStores, findSnapshotStores, findStores, type StoreLocation } from './find-stores.ts'
import { LmdbViews } from './lmdb-views.ts'
import { LogOnDisk } from './log-store.ts'
import {
  coveredPosition,
  findInconsistency,
  findNodes,
  isGap,
  type NodeStores,
  type OpenStore,
  usableRange,
} from './nodes.ts'
import { isIntegrityError, tryReadAsync, unreadableStore } from './store.ts'

export interface Capture extends Pick<DiscoveredStores, 'others' | 'aliases'> {
  readonly stores: readonly OpenStore[]
  /** `rebase` is the cut that makes the log consistent, if it was captured before its state. */
  readonly nodes: readonly (NodeStores & { readonly rebase?: CutRequest; readonly isRacing?: boolean })[]
}

interface CaptureOptions {
  /** Selects one log of an LMDB environment. */
  readonly log?: string | undefined
  /** Accepts nodes that are marked `isRacing`, whose stores may be from different points in time. */
  readonly allowsRaces?: boolean | undefined
}

const maxAttempts = 100
/**
 * Attempts before an inconsistency is reported. A running node can be briefly inconsistent, for example while
 * it installs a snapshot.
 */
const attemptsToConfirm = 3

/**
 * Calls `use` with a capture of `root`, and closes the stores when it settles. If a purge overtakes it in a
 * log with too many segments to pin, `use` is called again with a capture of the shorter log.
 */
export async function withCapture<T>(
  root: Path,
  options: CaptureOptions,
  use: (capture: Capture) => Promise<T>,
): Promise<T> {
  let lostPin: PinLostError | undefined
  for (let attempt = 1; attempt <= maxAttempts; attempt++) {
    const opened: OpenStore[] = []
    const views = [new LmdbViews(), new LmdbViews()] as const
    try {
      const capture = await captureOnce(root, options, opened, views)
      if (!options.allowsRaces && capture.nodes.some(({ isRacing }) => isRacing)) continue
      if (attempt < attemptsToConfirm && hasSuspectRunningStore(capture)) continue
      return await use(capture)
    } catch (error) {
      if (!(error instanceof PinLostError)) throw error
      lostPin = error
    } finally {
      for (const { store } of opened) store.close()
      for (const view of views) view.close()
    }
  }
  if (lostPin)
    throw new InconclusiveError(
      `A node in ${root} removes files faster than they can be read, and there are too few descriptors to keep them open. Raise "ulimit -n", or retry when it is less busy`,
    )
  throw new InconclusiveError(
    `A log in ${root} is trimmed continuously, so no view of it matches its state or snapshots. Retry when it is less busy`,
  )
}

async function captureOnce(
  root: Path,
  { log }: CaptureOptions,
  opened: OpenStore[],
  [firstViews, secondViews]: readonly [LmdbViews, LmdbViews],
): Promise<Capture> {
  const open = async (locations: readonly StoreLocation[], views = firstViews): Promise<OpenStore[]> => {
    const first = opened.length
    for (const location of locations) {
      const store = await tryReadAsync(() => location.open(views)).catch((error) =>
        asUnreadable(location.directory, error),
      )
      opened.push({ location, store: isIntegrityError(store) ? unreadableStore(store) : store })
    }
    return opened.slice(first)
  }
  const { locations, others, aliases } = findStores(root, firstViews, log)
  const logLocations = locations.filter(({ role }) => role === 'log')
  const before = await open(logLocations)
  const states = await open(locations.filter(({ role }) => role === 'state'))
  // Search again, because the node may have taken its first snapshot since.
  const companions = [...(log === undefined ? await open(findSnapshotStores(root)) : []), ...states]
  // Only a log with companions needs a second view. One of many in an environment may be gone by now.
  const owners = new Set(companions.map(({ location }) => dirname(location.relativePath)))
  const after: OpenStore[] = []
  for (const first of before)
    after.push(
      ...(owners.has(first.location.relativePath) ? await open([first.location], secondViews) : [first]),
    )
  const nodes = findNodes([...after, ...companions]).map((node) => {
    const earlier = before.find(({ location }) => location === node.location)?.store
    return earlier instanceof LogOnDisk ? reconcile(node, earlier) : node
  })
  const logs = after.map(({ location, store }) => ({
    location,
    store: nodes.find((node) => node.location === location)?.log ?? store,
  }))
  return { stores: [...logs, ...companions], nodes, others, aliases }
}

function reconcile(node: NodeStores, earlier: LogOnDisk): Capture['nodes'][number] {
  const controlRecordIndex = ({ engine }: LogOnDisk) => engine.replica?.controlRecord?.position.index
  const isSameStart = earlier.view.firstIndex === node.log.view.firstIndex
  if (isSameStart && controlRecordIndex(earlier) === controlRecordIndex(node.log)) return node
  if (!node.state && node.snapshots.length === 0) return { ...node, log: earlier }
  // The indexes of a plain log have no known relation to its state or snapshots.
  const start = earlier.engine.positions?.purgeBoundary.index
  if (start === undefined) return { ...node, isRacing: true }
  if (!isGap(findInconsistency(node))) return node
  if (node.log.engine.replica) return reconcileReplica(node, earlier)
  const older = { ...node, log: earlier }
  return (coveredPosition(older)?.index ?? -1) < start
    ? node
    : { ...older, rebase: usableRange(older, [], true) }
}

function reconcileReplica(node: NodeStores, earlier: LogOnDisk): Capture['nodes'][number] {
  const { view } = node.log
  const { positions, replica } = earlier.engine
  if (replica?.controlRecord && !findInconsistency(node, replica.controlRecord))
    return {
      ...node,
      rebase: { from: view.firstIndex, to: view.nextIndex, controlRecord: replica.controlRecord.bytes },
    }
  // The first view cannot be advanced to the state, because the entries in between determine its control
  // record.
  const covered = coveredPosition(node)
  const isCovered =
    covered && positions && (covered.index < positions.purgeBoundary.index || positions.contains(covered))
  return isCovered ? { ...node, log: earlier } : { ...node, isRacing: true }
}

function hasSuspectRunningStore({ stores, nodes }: Capture): boolean {
  const isSuspect =
    stores.some(({ store }) => store.openErrors.length > 0) ||
    nodes.some((node) => !node.rebase && findInconsistency(node))
  return isSuspect && stores.some(({ location }) => readLockFile(location.directory).owner !== undefined)
}
