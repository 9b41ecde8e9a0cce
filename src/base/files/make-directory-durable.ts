import { hasCode, InvalidArgumentError } from '../index.ts'
import { bestEffort } from './file-system.ts'
import { flushDirectorySync } from './flush.ts'
import { lockFileName } from './lock-file.ts'
import { privateDirectoryMode } from './modes.ts'
import type { Path } from './path.ts'

/**
 * Durably creates a private directory and its missing parents. Other users may need those parents, so their
 * mode is left to the umask, unless they are part of a store, like the `groups` of a shared journal.
 *
 * Each level is flushed before the next is created. A killed process therefore leaves at most the deepest
 * level unflushed, and the next call flushes that one again.
 * @throws {InvalidArgumentError} If `path` or one of its parents is not a directory, or its drive does not exist.
 */
export function makeDirectoryDurable(path: Path): void {
  const missing: Path[] = []
  let existing = path
  while (!isDirectory(existing, path)) {
    if (existing.parent.absolute === existing.absolute)
      throw new InvalidArgumentError(
        'directory',
        `Cannot create directory "${path}": the drive or share "${existing}" does not exist. Mount it, or choose another directory`,
      )
    missing.unshift(existing)
    existing = existing.parent
  }
  try {
    flushDirectorySync(existing.parent)
  } catch (error) {
    // A directory inside an unreadable parent was not created by this function.
    if (!hasCode(error, 'EACCES', 'EPERM')) throw error
  }
  const parentMode = missing.length > 1 && isInStore(existing) ? privateDirectoryMode : 0o777
  for (const directory of missing)
    createLevel(directory, directory === path ? privateDirectoryMode : parentMode, path)
}

function isInStore(directory: Path): boolean {
  if (directory.join(lockFileName).exists()) return true
  return directory.parent.absolute !== directory.absolute && isInStore(directory.parent)
}

function isDirectory(path: Path, requested: Path): boolean {
  const stats = path.stat()
  if (stats !== undefined && stats.kind !== 'directory') throw notDirectory(path, requested)
  return stats !== undefined
}

function createLevel(directory: Path, mode: number, requested: Path): void {
  try {
    directory.mkdir(mode)
  } catch (error) {
    if (!hasCode(error, 'EEXIST')) throw error
    // Either another process created it, or it is a dangling symbolic link.
    if (!isDirectory(directory, requested)) throw notDirectory(directory, requested, error)
  }
  try {
    flushDirectorySync(directory.parent)
  } catch (error) {
    // A failed flush cannot be retried, so the next attempt must create the directory again.
    // The caller gets the error of the flush.
    bestEffort(() => directory.rmdir())
    throw error
  }
}

function notDirectory(path: Path, requested: Path, cause?: unknown): InvalidArgumentError {
  const subject = path === requested ? 'it' : `its parent "${path}"`
  const message = `Cannot create directory "${requested}": ${subject} exists and is not a directory; choose another directory`
  return new InvalidArgumentError('directory', message, { cause })
}
