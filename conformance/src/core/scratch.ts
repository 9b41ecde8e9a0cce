/** Temporary directories for stores under test. Uses tmpfs if it has enough space, to avoid disk latency. */
import { existsSync, mkdtempSync, realpathSync, rmSync, statfsSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const tmpfsPath = '/dev/shm'
const minFreeBytes = 2 ** 29

/** Runs `body` with an empty temporary directory, then removes the directory. */
export async function withScratchDirectory<T>(body: (directory: string) => Promise<T>): Promise<T> {
  const directory = realpathSync(mkdtempSync(join(hasTmpfsSpace() ? tmpfsPath : tmpdir(), 'holdfast-')))
  try {
    return await body(directory)
  } finally {
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 })
  }
}

function hasTmpfsSpace(): boolean {
  if (!existsSync(tmpfsPath)) return false
  const { bavail, bsize } = statfsSync(tmpfsPath)
  return bavail * bsize > minFreeBytes
}
