/** Discovers stores by their files. */

import { basename, join } from 'node:path'
import {
  findJournalKind,
  hasStoreId,
  lockFileName,
  type Path,
  parseNumberedNames,
  unfinishedRestoreName,
} from '../../base/files/index.ts'
import { CorruptionError, LogNotFoundError } from '../../base/index.ts'
import { generationName, listGenerations, readCurrent } from '../../state/kv/index.ts'
import { isDataFile } from '../../storage/lmdb/index.ts'
import {
  groupsDirectoryName,
  isSharedLogRemoved,
  outdatedJournalError,
  type SharedJournalView,
} from '../../storage/log/index.ts'
import { findLogs } from '../../storage/log/lmdb/index.ts'
import { parseSnapshotId } from '../../storage/snapshots/index.ts'
import { CliUsageError, InconclusiveError } from '../errors.ts'
import type { ToolExtension } from '../extension.ts'
import type { DirectoryViews } from './directory-views.ts'
import { findGroup, openInGroup } from './groups.ts'
import { LogOnDisk, openFileLog, openLogInLmdb } from './log-store.ts'
import { openSnapshots } from './snapshots-store.ts'
import { openStateInFiles, openStateInLmdb } from './state-store.ts'
import { emptyStore, type Store, tryRead } from './store.ts'
import { type Listing, walkTree } from './walk-tree.ts'

export interface StoreLocation {
  readonly directory: Path
  /** Relative to the searched directory, which is `.`. */
  readonly relativePath: string
  readonly role: 'log' | 'state' | 'snapshots'
  /** The log's name in a shared journal or an LMDB environment. A store in the directory of a group has it too. */
  readonly log?: string | undefined
  /** For a log in a shared journal, the relative path of the directory with its snapshots and state. */
  readonly groupPath?: string | undefined
  /** Set if the directory may hold named logs, but cannot be read. */
  readonly hidesLogs?: true
  /** @throws {CorruptionError} If nothing can be read. */
  readonly open: (views: DirectoryViews) => Store | Promise<Store>
}

export interface FindOptions {
  /** Selects one log of a shared journal or an LMDB environment. */
  readonly log?: string | undefined
  readonly extension?: ToolExtension | undefined
}

/**
 * Finds the stores under `root`, without opening them.
 *
 * @param views Receives the views in which named logs are found. Pass it to `open` to use them again.
 * @throws {CliUsageError} If there is no store.
 */
export function findStores(
  root: Path,
  views: DirectoryViews,
  { log, extension }: FindOptions,
): StoreLocation[] {
  const kind = root.stat()?.kind
  const advice = 'check the path, and that its volume is mounted'
  if (kind === undefined) throw new CliUsageError(`Directory ${root} does not exist: ${advice}`)
  if (kind !== 'directory')
    throw new CliUsageError(
      `${root} is a file: specify the directory of a store. To check a backup, use the "verify" of the program that wrote it`,
    )
  if (root.join(unfinishedRestoreName).exists())
    throw new InconclusiveError(
      `${root} holds an unfinished restore. If the command was interrupted, empty the directory and repeat it`,
    )
  const locations = search(root, views, (listing) => [
    ...storesIn(listing, views, extension),
    ...snapshotsIn(listing, extension),
  ])
  const selected = locations.filter((location) => isSelected(location, log))
  if (selected.length > 0) return selected
  throw new CliUsageError(
    `${log === undefined ? 'No store' : `No log ${JSON.stringify(log)}`} found in ${root}: ${advice}`,
  )
}

/** Repeats the search of {@link findStores} for snapshots. It leaves out the groups that are newer than `views`. */
export function findSnapshotStores(
  root: Path,
  views: DirectoryViews,
  { log, extension }: FindOptions,
): StoreLocation[] {
  return search(root, views, (listing) => snapshotsIn(listing, extension)).filter(
    (location) => location.role === 'snapshots' && isSelected(location, log),
  )
}

function isSelected(location: StoreLocation, log: string | undefined): boolean {
  return log === undefined || location.log === log || location.hidesLogs === true
}

/** Calls `find` for each directory, except those of removed groups, which the next open of their journal deletes. */
function search(
  root: Path,
  views: DirectoryViews,
  find: (listing: Listing) => StoreLocation[],
): StoreLocation[] {
  return walkTree(root).flatMap((listing): StoreLocation[] => {
    const { directory, relativePath } = listing
    const group = findGroup(root, relativePath, views)
    if (group === undefined) return find(listing)
    const { journal, view, id } = group
    // In a first search, the view is newer than the listing, so it knows every group that has a directory.
    if (view.statusOf(id) === 'future' && basename(relativePath) === id) {
      const open = () => Promise.reject(outdatedJournalError(journal, id))
      return [{ directory, relativePath, role: 'log', hidesLogs: true, open }]
    }
    const log = view.namesById.get(id)
    if (log === undefined) return []
    try {
      return find(listing).map((location) => ({
        log,
        ...location,
        open: (current) => openInGroup(group, () => location.open(current)),
      }))
    } catch (error) {
      if (isSharedLogRemoved(journal, id)) return []
      throw error
    }
  })
}

function snapshotsIn(
  { directory, relativePath, names }: Listing,
  extension: ToolExtension | undefined,
): StoreLocation[] {
  if (!names.some((name) => parseSnapshotId(name) !== undefined)) return []
  return [{ directory, relativePath, role: 'snapshots', open: () => openSnapshots(directory, extension) }]
}

function storesIn(
  { directory, relativePath, names, isLmdbState, isUnfinished }: Listing,
  views: DirectoryViews,
  extension: ToolExtension | undefined,
): StoreLocation[] {
  const at = { directory, relativePath }
  // Its node is judged like one that has no state yet.
  if (isUnfinished)
    return relativePath === '.'
      ? [{ ...at, role: 'state', open: () => emptyStore('empty state machine') }]
      : []
  // In a directory where a store is expected, files that cannot be identified are treated as a damaged store.
  // Anywhere else, they are assumed to belong to another program.
  const isExpected =
    names.includes(lockFileName) || relativePath === '.' || basename(relativePath) === 'state'
  if (parseNumberedNames('segment', names).length > 0) {
    const kind = tryRead(() => findJournalKind(directory))
    if (kind === undefined && !isExpected) return []
    if (kind === 'shared journal') return sharedLogsIn(at, views, extension)
    return [
      kind === 'state machine'
        ? { ...at, role: 'state', open: () => openStateInFiles(directory) }
        : { ...at, role: 'log', open: () => openFileLog(directory, extension) },
    ]
  }
  if (isLmdbState)
    return [{ ...at, role: 'state', open: () => openStateInLmdb(currentGeneration(directory.absolute)) }]
  if (
    isExpected
      ? names.includes('data.mdb') || names.includes('lock.mdb')
      : isDataFile(directory.join('data.mdb'))
  ) {
    try {
      const view = views.ofLmdb(directory)
      if (view.catalog.environmentKind === 'state machine')
        return [{ ...at, role: 'state', open: () => openStateInLmdb(directory.absolute) }]
      const logs = findLogs(view)
      // Otherwise each log reports this damage.
      if (logs.length === 0 && view.openErrors.length > 0) throw view.openErrors[0]
      return logs.map((log) => ({
        ...at,
        role: 'log',
        log,
        open: (current) => openLogInLmdb(current.ofLmdb(directory), log, extension),
      }))
    } catch (error) {
      // Only a file that could be read is known to belong to another program.
      if (!(error instanceof LogNotFoundError) || names.includes(lockFileName))
        return [{ ...at, role: 'log', hidesLogs: true, open: () => Promise.reject(error) }]
    }
  }
  if (!hasStoreId(directory)) return []
  const error = new CorruptionError({ log: directory.absolute }, 'all of its files are missing')
  return [{ ...at, role: 'log', open: () => Promise.reject(error) }]
}

function sharedLogsIn(
  at: Pick<StoreLocation, 'directory' | 'relativePath'>,
  views: DirectoryViews,
  extension: ToolExtension | undefined,
): StoreLocation[] {
  const { directory } = at
  let view: SharedJournalView
  try {
    view = views.ofSharedJournal(directory)
  } catch (error) {
    return [{ ...at, role: 'log', hidesLogs: true, open: () => Promise.reject(error) }]
  }
  if (view.namesById.size === 0)
    return [{ ...at, role: 'log', open: () => emptyStore('empty shared journal') }]
  const logs = [...view.namesById].sort(([, a], [, b]) => (a < b ? -1 : 1))
  return logs.map(([id, log]) => ({
    ...at,
    role: 'log',
    log,
    groupPath: join(at.relativePath, groupsDirectoryName, id),
    open(current) {
      const { openLog, wrongIndexes } = current.ofSharedJournal(directory)
      return new LogOnDisk(openLog(log), 'journal', extension, { checkIndexes: () => wrongIndexes })
    },
  }))
}

function currentGeneration(directory: string): string {
  const current = readCurrent(directory, directory)
  if (current !== undefined) return join(directory, generationName(current))
  const count = listGenerations(directory).length
  throw new CorruptionError(
    { log: directory },
    `its file CURRENT is missing, although it has ${count} generations`,
  )
}
