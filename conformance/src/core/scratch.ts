/** Temporary directories for stores under test. Uses tmpfs if it has enough space, to avoid disk latency. */
import { existsSync, statfsSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { createRunDirectory, removeTree, tmpfsPath } from './cleanup.ts'

const minFreeBytes = 2 ** 29

/** Runs `body` with an empty temporary directory, then removes the directory. */
export async function withScratchDirectory<T>(
  body: (directory: string) => Promise<T>,
  parent: string = hasTmpfsSpace() ? tmpfsPath : tmpdir(),
): Promise<T> {
  const directory = createRunDirectory(parent)
  try {
    return await body(directory)
  } finally {
    try {
      removeTree(directory)
    } catch {
      // On Windows, a store that was never closed keeps its files until its process ends. The janitor tries again.
    }
  }
}

function hasTmpfsSpace(): boolean {
  if (!existsSync(tmpfsPath)) return false
  const { bavail, bsize } = statfsSync(tmpfsPath)
  return bavail * bsize > minFreeBytes
}
