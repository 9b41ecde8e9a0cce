/**
 * Restores the durability and the preallocated space of a store that has been copied. `cp` and `rsync` flush
 * nothing, and may turn preallocated zeros into holes. On XFS, a copy may also share its blocks with the
 * original, so that even an overwrite needs free space. These functions do not change the content of any
 * file, so a crash while they run is harmless.
 */
import { hasCode } from '../index.ts'
import type { FileSystem } from './file-system.ts'
import { flushDirectorySync, flushFileSync } from './flush.ts'
import type { Path } from './path.ts'
import { readFullySync, writeFullySync } from './read-write.ts'

/** Small, because Linux caches a large write as one folio, which slows later small writes to it. */
const chunkBytes = 64 * 1024

/**
 * Makes the files in `directory` that `isOwn` selects durable, with their names. Other files must not even be
 * opened, because closing one would release this process's POSIX locks on it.
 */
export function flushFilesSync(directory: Path, isOwn: (name: string) => boolean): void {
  ifAccessible(() => {
    for (const { name, kind } of directory.entries())
      ifAccessible(() => {
        // `isOwn` may examine the file, and a refusal must not skip the other files.
        if (kind === 'file' && isOwn(name)) flushFileSync(directory.join(name))
      })
    flushDirectorySync(directory)
  })
}

const durablePathsByFileSystem = new WeakMap<FileSystem, Set<string>>()

/**
 * Returns the absolute paths of the directories whose names are known to be durable, along with those of all their
 * parents. The stores inside such a directory then need not flush the same parents again. Only the owner of a
 * directory may add it, and must delete it from the set when it releases its lock.
 */
export function durablePaths(fileSystem: FileSystem): Set<string> {
  const paths = durablePathsByFileSystem.get(fileSystem) ?? new Set()
  durablePathsByFileSystem.set(fileSystem, paths)
  return paths
}

/** Returns the parents whose flush makes the whole path of `directory` durable, up to the mount point. */
export function parentsToFlush(directory: Path): Path[] {
  const [device, durable] = [directory.stat()?.device, durablePaths(directory.fileSystem)]
  const parents: Path[] = []
  for (let path = directory; path.parent.absolute !== path.absolute; path = path.parent) {
    if (durable.has(path.absolute) || path.parent.stat()?.device !== device) break
    parents.push(path.parent)
  }
  return parents
}

/** Makes the names of `directory` and its parents durable. */
export function flushParentsSync(directory: Path): void {
  for (const parent of parentsToFlush(directory)) ifAccessible(() => flushDirectorySync(parent))
}

/**
 * Gives the range `[from, to)` of a file blocks of its own by writing its bytes again, so that later
 * overwrites need no space. The file must be durable, and nobody else may be changing it.
 * @returns False if the disk is too full.
 */
export function claimBlocks(path: Path, from = 0, to: number = Number.POSITIVE_INFINITY): boolean {
  if (path.ownsBlocks()) return true
  try {
    path.withFile('write', (file) => {
      const chunk = Buffer.allocUnsafeSlow(chunkBytes)
      const end = Math.min(to, file.statSync().size)
      for (let at = from - (from % chunkBytes); at < end; at += chunkBytes)
        writeFullySync(file, readFullySync(file, chunk.subarray(0, end - at), at), at)
      file.flushSync()
    })
    return true
  } catch (error) {
    if (hasCode(error, 'ENOSPC', 'EDQUOT')) return false
    throw error
  }
}

/** Returns whether a file is missing or inaccessible. Its flush is skipped, and the code that needs it reports that. */
export function isInaccessible(error: unknown): boolean {
  return hasCode(error, 'EACCES', 'EPERM', 'ENOENT')
}

function ifAccessible(flush: () => void): void {
  try {
    flush()
  } catch (error) {
    if (!isInaccessible(error)) throw error
  }
}
