/** Validates and prepares the files of an environment before LMDB opens them. */

import { lstatSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  claimBlocks,
  flushFilesSync,
  flushParentsSync,
  hasStoreId,
  lockFileName,
  makeDirectoryDurable,
  type OwnerLock,
  Path,
  privateFileMode,
  publishFile,
  removeTree,
} from '../../base/files/index.ts'
import { CorruptionError, LogNotFoundError } from '../../base/index.ts'
import { checkDataFile, findSharedDamage } from './data-file.ts'
import { openRoot } from './native.ts'

/** Size of `lock.mdb`, enough for LMDB's default of 126 readers. */
const readerTableBytes = 16_384

export function dataFilePath(directory: string): string {
  return join(directory, 'data.mdb')
}

/**
 * Creates the directory if `create` is set.
 *
 * @throws {LogNotFoundError} If there is no data file and `create` is false.
 */
export function prepareDirectory(directory: string, create: boolean): void {
  if (create) makeDirectoryDurable(new Path(directory))
  // Check before locking, to avoid leaving a lock file in an unrelated directory.
  else if (!hasDataFile(directory)) throw notFound(directory)
}

/**
 * Validates the data file, first creating it if it is missing and `create` is set, and extends `lock` to it.
 */
export function prepareDataFile(directory: string, create: boolean, lock: OwnerLock): void {
  const staging = join(directory, 'holdfast.staging')
  // A recursive `rmSync` needs a constant that Node keeps in its Buffer pool, where it can be detached.
  // `removeTree` would follow a symbolic link at its root.
  if (lstatSync(staging, { throwIfNoEntry: false })?.isDirectory()) removeTree(new Path(staging))
  else rmSync(staging, { force: true })
  if (!hasDataFile(directory)) {
    if (!create) throw notFound(directory)
    createDataFile(directory, staging)
  }
  lock.extendTo('data.mdb')
  // The previous owner may have crashed between renaming the file and flushing the directory, and
  // a copy may not have been flushed at all.
  flushFilesSync(new Path(directory), (name) => name === 'data.mdb' || name === lockFileName)
  flushParentsSync(new Path(directory))
  const dataFile = new Path(dataFilePath(directory))
  const layout = checkDataFile(dataFile)
  const damage = findSharedDamage(dataFile, layout)
  if (damage !== undefined) throw damage
  // Only the preallocated end, because the file can be huge. Without the space, the store must still open.
  claimBlocks(dataFile, layout.pageCount * layout.pageSize)
  resetReaderTable(directory)
}

/**
 * Returns whether `directory` contains a data file.
 *
 * @throws {CorruptionError} If the file is missing, but a dangling link, `lock.mdb` or the store
 *   marker in the lock file shows that it once existed.
 */
export function hasDataFile(directory: string): boolean {
  if (new Path(dataFilePath(directory)).exists()) return true
  if (!statSync(directory, { throwIfNoEntry: false })?.isDirectory()) return false
  const names = readdirSync(directory)
  const leftover = names.find((name) => name === 'data.mdb' || name === 'lock.mdb')
  if (leftover === undefined && !hasStoreId(new Path(directory))) return false
  const detail = `the data file is missing, but ${leftover ?? 'the store marker'} exists (check that the volume is mounted)`
  throw new CorruptionError({ log: directory }, detail)
}

/**
 * Creates an empty data file in a staging directory and renames it into place, so that creation is atomic.
 */
function createDataFile(directory: string, staging: string): void {
  new Path(staging).mkdir()
  resetReaderTable(staging)
  void openRoot(staging).close()
  try {
    publishFile(new Path(dataFilePath(staging)), new Path(dataFilePath(directory)))
  } catch (error) {
    // The directory entry may not be durable, and a retried fsync cannot be trusted. The file holds no data
    // yet, so removing it is safe.
    rmSync(dataFilePath(directory), { force: true })
    throw error
  }
  removeTree(new Path(staging))
}

/**
 * Resets LMDB's reader table. Existing entries are stale, because all readers run in the owner's process. The
 * file is allocated here because LMDB crashes if the disk has no space for it.
 */
function resetReaderTable(directory: string): void {
  const path = readerTablePath(directory)
  const empty = new Uint8Array(readerTableBytes)
  // On a full disk, the space of a deleted file may not be available again.
  if (new Path(path).exists() && new Path(directory).space().freeBytes < 64 * readerTableBytes)
    writeFileSync(path, empty, { flag: 'r+' })
  else {
    rmSync(path, { force: true })
    writeFileSync(path, empty, { mode: privateFileMode })
  }
}

function readerTablePath(directory: string): string {
  return join(directory, 'lock.mdb')
}

function notFound(directory: string): LogNotFoundError {
  return new LogNotFoundError(
    directory,
    `No log found in ${directory}. Check that the volume is mounted, or pass \`create: true\` on the first start`,
  )
}
