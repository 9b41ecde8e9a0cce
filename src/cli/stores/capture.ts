/**
 * Opens mutually consistent, pinned views of all stores in a directory, without stopping their owner.
 *
 * A log that has a state machine or snapshots is opened twice: once before those are opened, and once after.
 * Their positions only advance, so they are neither behind the start of the first view nor beyond the end of
 * the second. The capture contains the second view. It cannot be compared with the state machine and
 * snapshots if, between the two views, the node purged the log past them or its engine came to require a
 * later state. `isRacing` marks that case. A log that was removed between the two views is left out, with its stores.
 */

import { type Path, PinLostError, readLockFile } from '../../base/files/index.ts'
import { LogNotFoundError } from '../../base/index.ts'
import { InconclusiveError } from '../errors.ts'
import { asUnreadable } from './bad-sectors.ts'
import { DirectoryViews } from './directory-views.ts'
import { type FindOptions, findSnapshotStores, findStores, type StoreLocation } from './find-stores.ts'
import { findLayout, type Layout, type OpenStore } from './layout.ts'
import { LogOnDisk } from './log-store.ts'
import { findInconsistency, findNodes, isGap, type NodeStores } from './nodes.ts'
import { isIntegrityError, tryReadAsync, unreadableStore } from './store.ts'

export interface Capture {
  readonly stores: readonly OpenStore[]
  readonly layout: Layout
  /** `isRacing` means that the log has moved past its state and snapshots during the capture. */
  readonly nodes: readonly (NodeStores & { readonly isRacing: boolean })[]
}

const maxAttempts = 100
/**
 * Attempts before an inconsistency is reported. A running node can be briefly inconsistent, for example while
 * it installs a snapshot.
 */
const attemptsToConfirm = 3

/**
 * Calls `use` with a capture of `root`, and closes the stores when it settles. A log may have too many
 * segments to pin them all. If the owner purges an unpinned segment before it is read, `use` is called again
 * with a new capture.
 */
export async function withCapture<T>(
  root: Path,
  options: FindOptions,
  use: (capture: Capture) => Promise<T>,
): Promise<T> {
  for (let attempt = 1; attempt <= maxAttempts; attempt++) {
    const opened: OpenStore[] = []
    const views = [new DirectoryViews(), new DirectoryViews()] as const
    try {
      const capture = await captureOnce(root, options, opened, views)
      if (capture.stores.length === 0) continue
      if (attempt < attemptsToConfirm && hasSuspectRunningStore(capture)) continue
      return await use(capture)
    } catch (error) {
      if (!(error instanceof PinLostError)) throw error
    } finally {
      for (const { store } of opened) store.close()
      for (const view of views) view.close()
    }
  }
  throw new InconclusiveError(
    `A node in ${root} removes files faster than they can be read, and there are too few descriptors to keep them open. Raise "ulimit -n", or retry when it is less busy`,
  )
}

async function captureOnce(
  root: Path,
  options: FindOptions,
  opened: OpenStore[],
  [firstViews, secondViews]: readonly [DirectoryViews, DirectoryViews],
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
  const locations = findStores(root, firstViews, options)
  if (options.log === undefined) firstViews.checkRemovedLogs()
  const logLocations = locations.filter(({ role }) => role === 'log')
  const before = await open(logLocations)
  const states = await open(locations.filter(({ role }) => role === 'state'))
  // Search again, because the node may have taken its first snapshot since.
  const companions = [...(await open(findSnapshotStores(root, firstViews, options))), ...states]
  const layout = findLayout([...before, ...companions])
  const after: OpenStore[] = []
  const removed = new Set<OpenStore>()
  for (const first of before) {
    const parts = Object.values(layout.parts.get(first.location) ?? {})
    // A group may seem to have no companions because they have just been deleted.
    const needsSecondView = parts.length > 0 || mayHaveLostDirectory(first)
    const [second] = needsSecondView
      ? await open([first.location], secondViews).catch(noneIfRemoved)
      : [first]
    if (second !== undefined && !isAnotherLog(first, second)) after.push(second)
    else for (const part of parts) removed.add(part)
  }
  const stores = [...after, ...companions.filter((part) => !removed.has(part))]
  const earlierLogs = new Map(before.map(({ location, store }) => [location, store]))
  const nodes = findNodes(stores, layout).map((node) => {
    const earlier = earlierLogs.get(node.location)
    return { ...node, isRacing: earlier instanceof LogOnDisk && isOvertaken(node, earlier) }
  })
  return { stores, layout, nodes }
}

function mayHaveLostDirectory({ location, store }: OpenStore): boolean {
  const purgedIndex = store instanceof LogOnDisk ? store.engine.positions?.purgeBoundary.index : undefined
  return location.groupPath !== undefined && (purgedIndex ?? 0) > 0
}

function noneIfRemoved(error: unknown): OpenStore[] {
  if (error instanceof LogNotFoundError) return []
  throw error
}

/** Returns whether the log was removed, and a new one has taken its name. */
function isAnotherLog({ store: first }: OpenStore, { store: second }: OpenStore): boolean {
  return first instanceof LogOnDisk && second instanceof LogOnDisk && first.view.id !== second.view.id
}

/** Returns whether the node has a gap that the changes since the `earlier` view of its log can explain. */
function isOvertaken(node: NodeStores, earlier: LogOnDisk): boolean {
  const minStateIndex = ({ records }: LogOnDisk) => records?.recovery?.minStateIndex
  const isSameStart = earlier.view.firstIndex === node.log.view.firstIndex
  if (isSameStart && minStateIndex(earlier) === minStateIndex(node.log)) return false
  const coveredIndex = Math.max(node.state?.index ?? 0, node.snapshots[0]?.index ?? 0)
  return (
    coveredIndex >= (earlier.engine.positions?.purgeBoundary.index ?? 0) && isGap(findInconsistency(node))
  )
}

function hasSuspectRunningStore({ stores, nodes }: Capture): boolean {
  const isSuspect =
    stores.some(({ store }) => store.openErrors.length > 0) || nodes.some((node) => findInconsistency(node))
  return isSuspect && stores.some(({ location }) => readLockFile(location.directory).owner !== undefined)
}
