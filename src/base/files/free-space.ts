import type { FileSystem } from './file-system.ts'
import { Path } from './path.ts'

/**
 * Checks the free space before a large write, so that a write that cannot succeed does not fill the disk.
 * @throws A system error with the code `ENOSPC`.
 */
export function assertSpace(directory: Path, bytes: number): void {
  const { freeBytes } = directory.space()
  if (freeBytes >= bytes) return
  const message = `${bytes} bytes are needed, and ${freeBytes} are free`
  throw Object.assign(new Error(message), { code: 'ENOSPC', syscall: 'statfs' })
}

/** Returns the free bytes for statistics, or `undefined` if the file system reports no size. */
export function knownFreeBytes(directory: Path): number | undefined {
  const { freeBytes } = directory.space()
  return Number.isFinite(freeBytes) ? freeBytes : undefined
}

/** Returns a function that reads the free bytes without an open store, and keeps no store in memory. */
export function freeBytesReader(directory: string, fileSystem?: FileSystem): () => number | undefined {
  return () => {
    try {
      return knownFreeBytes(new Path(directory, fileSystem))
    } catch {
      // The store may have failed because its directory or disk is gone.
      return undefined
    }
  }
}
