/**
 * Deletes a state of either backend without reading it.
 *
 * The commit point is a mark in the lock file, which is one preallocated sector, so it needs no free space. The
 * mark stays until the next open, which first deletes whatever a crash has left.
 */

import {
  assertStoreKind,
  currentFileName,
  flushDirectorySync,
  lockFileName,
  makeDirectoryDurable,
  OwnerLock,
  type Path,
  readLockFile,
  stateKinds,
} from '../../base/files/index.ts'
import { withOpenErrors } from '../../base/index.ts'
import { isTemporaryName } from '../../storage/journal/index.ts'
import { creatingFileName, removeAllGenerations } from './lmdb-state/current-file.ts'

interface DiscardOptions {
  /** The store's name in errors. */
  readonly name: string
  readonly directory: Path
  readonly allowUnlocked: boolean
}

const fileStatePattern = /^(segment|reserve|checkpoint)-\d{10}$/

/**
 * Discards the state atomically and durably.
 *
 * @throws {LogLockedError} If the state is open.
 * @throws {IdentityMismatchError} If the directory holds another kind of store. Nothing is deleted.
 * @throws {WriteFailedError} If a write fails. The next open finds either the whole state or none.
 */
export function discardState(options: DiscardOptions): void {
  withOpenErrors(options.name, () => {
    makeDirectoryDurable(options.directory)
    withLock(options, (lock) => deleteFiles(options.directory, lock))
  })
}

/** Completes a discard, so that a new state can be created. Returns false if there was none. */
export function completeDiscard(options: DiscardOptions): boolean {
  const { name, directory } = options
  const isMarked = (): boolean => readLockFile(directory).isDiscarded === true
  return withOpenErrors(name, () => {
    if (!isMarked()) return false
    withLock(options, (lock) => {
      // Another owner may have created a state before the lock was taken.
      if (!isMarked()) return
      deleteFiles(directory, lock)
      lock.recordDiscarded(undefined)
    })
    return true
  })
}

/** Returns whether a state is half created or discarded, so that the next open starts it afresh. */
export function isUnfinishedState(directory: Path): boolean {
  const { store, isDiscarded } = readLockFile(directory)
  const has = (name: string): boolean => directory.join(name).exists()
  return (
    store === undefined &&
    (isDiscarded ?? (has(creatingFileName) && has(lockFileName) && !has(currentFileName)))
  )
}

function deleteFiles(directory: Path, lock: OwnerLock): void {
  // The mark in the lock file must be durable before any file is deleted. One that an earlier attempt has
  // left may be only in the page cache, so write it again. Flush the directory too, in case the lock file is
  // new.
  lock.recordDiscarded(true)
  flushDirectorySync(directory)
  for (const name of directory.names())
    if (fileStatePattern.test(name) || isTemporaryName(name)) directory.join(name).unlink()
  removeAllGenerations(directory)
  flushDirectorySync(directory)
}

/** If the wrong volume is mounted, the directory may hold a log, whose files have the same names as those of a state. */
function withLock({ directory, allowUnlocked }: DiscardOptions, work: (lock: OwnerLock) => void): void {
  assertStoreKind(directory, ...stateKinds)
  const lock = OwnerLock.acquire(directory, { allowUnlocked })
  try {
    // Another store may have been created before the lock was taken.
    assertStoreKind(directory, ...stateKinds)
    work(lock)
  } finally {
    lock.release()
  }
}
