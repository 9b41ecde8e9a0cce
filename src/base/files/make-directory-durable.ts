import { hasCode, InvalidArgumentError } from '../index.ts'
import { bestEffort } from './file-system.ts'
import { flushDirectorySync } from './flush.ts'
import type { Path } from './path.ts'

/**
 * Durably creates a directory and its missing parents.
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
  for (const directory of missing) createLevel(directory, path)
}

function isDirectory(path: Path, requested: Path): boolean {
  const stats = path.stat()
  if (stats !== undefined && stats.kind !== 'directory') throw notDirectory(path, requested)
  return stats !== undefined
}

function createLevel(directory: Path, requested: Path): void {
  try {
    directory.mkdir()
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
