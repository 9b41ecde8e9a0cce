/**
 * Directory layout of a snapshot store. Each snapshot is a subdirectory named after its ID, with the files
 * `data` and `metadata`. The name ends in `.staging` during writing and in `.removed` during removal; such
 * directories are deleted on open. Unrelated files are never modified.
 *
 * Windows cannot rename a directory while a file in it is open. A snapshot that is being read is removed by
 * creating the empty file `ID.removing` instead. It hides the directory `ID`, and is deleted after that directory.
 */
import {
  bestEffort,
  flushDirectorySync,
  type Path,
  tryLockIfSupported,
  unlinkFile,
} from '../../base/files/index.ts'
import { hasCode } from '../../base/index.ts'
import { parseSnapshotId } from './snapshot-id.ts'

export const dataName = 'data'
export const metadataName = 'metadata'
const snapshotFileNames: readonly string[] = [dataName, metadataName]
export const stagingSuffix = '.staging'
export const removedSuffix = '.removed'
const markerSuffix = '.removing'

export interface SnapshotListing {
  /** The names of all published, staging and removed snapshot directories, apart from hidden ones. */
  readonly directories: readonly string[]
  /** The removed snapshot directories and the markers, which {@link finishRemoval} takes. */
  readonly removals: readonly string[]
}

export function listSnapshotNames(directory: Path): SnapshotListing {
  const entries = directory.entries()
  const markers = entries.flatMap(({ name, kind }) => (kind === 'file' && markedId(name) ? name : []))
  const directories = entries.flatMap(({ name, kind }) =>
    kind === 'directory' && parseSnapshotId(stripStateSuffix(name)) && !markers.includes(name + markerSuffix)
      ? name
      : [],
  )
  return {
    directories,
    removals: [...directories.filter((name) => name.endsWith(removedSuffix)), ...markers],
  }
}

function markedId(name: string): string | undefined {
  const id = name.slice(0, -markerSuffix.length)
  return name.endsWith(markerSuffix) && parseSnapshotId(id) ? id : undefined
}

/** Returns `name` without its `.staging` or `.removed` suffix. */
export function stripStateSuffix(name: string): string {
  const suffix = [stagingSuffix, removedSuffix].find((candidate) => name.endsWith(candidate)) ?? ''
  return name.slice(0, name.length - suffix.length)
}

/**
 * Makes the published snapshot `id` disappear in one step, which is durable once `directory` is flushed.
 * @returns The name to pass to {@link finishRemoval} after that flush.
 */
export function beginRemoval(directory: Path, id: string): string {
  const [published, removed] = [directory.join(id), directory.join(id + removedSuffix)]
  try {
    published.renameTo(removed)
  } catch (error) {
    if (!hasCode(error, 'EPERM', 'EBUSY')) throw error
    if (isBeingRead(published)) {
      directory
        .join(id + markerSuffix)
        .open('create')
        .closeSync()
      return id + markerSuffix
    }
    // Either the last reader has just finished, or the refusal has another reason and will recur.
    published.renameTo(removed)
  }
  return id + removedSuffix
}

/**
 * Returns whether the snapshot may have a reader, which holds a shared lock on the data file. If locks are
 * not supported, assumes that there is one.
 */
function isBeingRead(snapshot: Path): boolean {
  const data = snapshot.join(dataName)
  return data.exists() && data.withFile('write', (file) => tryLockIfSupported(file, 'exclusive') !== true)
}

/** Deletes the files of a durably removed snapshot. Throws and resolves like {@link discard}. */
export function finishRemoval(directory: Path, name: string): Promise<void> {
  const id = markedId(name)
  if (id === undefined) return discard(directory.join(name))
  const removeMarker = (): void => {
    if (directory.join(id).exists()) return
    // Without its marker, a directory that a power failure brings back would be an incomplete snapshot.
    flushDirectorySync(directory)
    directory.join(name).unlink()
  }
  // A marker that stays is harmless, and the next removal or open tries again.
  return discard(directory.join(id))
    .then(removeMarker)
    .catch(() => undefined)
}

/**
 * Deletes the snapshot files in `path`, then the directory itself unless it contains unrelated files. The
 * deletion is synchronous, and throws if it fails.
 *
 * On Windows, a deleted file can keep its name until it is closed, so the directory may not be empty yet. If
 * the directory remains, its removal is attempted again once the files are closed. The returned promise
 * resolves after that attempt, and never rejects.
 *
 * @param closed Settles once the caller has closed its own descriptors of the files.
 */
export function discard(path: Path, closed?: Promise<void>): Promise<void> {
  const releases: ((() => Promise<void>) | undefined)[] = []
  let released: Promise<unknown>
  let isGone = false
  try {
    for (const name of snapshotFileNames) releases.push(unlinkIfPresent(path.join(name)))
    isGone = removeIfEmpty(path)
  } finally {
    // Free the disk blocks last, on the thread pool, because rmdir would wait while gigabytes are being
    // freed.
    released = Promise.allSettled([closed, ...releases.map((release) => release?.())])
  }
  // The next open tries again, and reports a failure.
  return isGone ? Promise.resolve() : released.then(() => bestEffort(() => removeIfEmpty(path)))
}

function unlinkIfPresent(path: Path): (() => Promise<void>) | undefined {
  try {
    return unlinkFile(path)
  } catch (error) {
    if (hasCode(error, 'ENOENT') || (hasCode(error, 'EPERM') && path.isDeleted())) return undefined
    throw error
  }
}

/** Returns whether the directory is gone. */
function removeIfEmpty(path: Path): boolean {
  try {
    path.rmdir()
    return true
  } catch (error) {
    if (hasCode(error, 'ENOTEMPTY', 'EEXIST')) return false
    if (hasCode(error, 'ENOENT')) return true
    throw error
  }
}
