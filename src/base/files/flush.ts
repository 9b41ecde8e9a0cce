import type { OpenMode } from './file-system.ts'
import type { Path } from './path.ts'

/**
 * Makes the directory's entries durable: the files created, renamed and removed in it, but not their content.
 */
export function flushDirectory(path: Path): Promise<void> {
  return openAndFlush(path, 'directory')
}

export function flushDirectorySync(path: Path): void {
  path.withFile('directory', (directory) => directory.flushSync())
}

/** Only Windows needs write access to flush a file. */
const fileMode: OpenMode = process.platform === 'win32' ? 'write' : 'read'

/** Makes the file's content and size durable, including writes through other descriptors. */
export function flushFile(path: Path): Promise<void> {
  return openAndFlush(path, fileMode)
}

export function flushFileSync(path: Path): void {
  path.withFile(fileMode, (file) => file.flushSync())
}

async function openAndFlush(path: Path, mode: OpenMode): Promise<void> {
  const file = path.open(mode)
  try {
    await file.flush()
  } finally {
    file.closeSync()
  }
}

/**
 * Atomically and durably replaces `to` with the finished file `from`, on the same file system.
 * @see Pillai et al. 2014, All File Systems Are Not Created Equal
 */
export function publishFile(from: Path, to: Path): void {
  flushFileSync(from)
  from.renameTo(to)
  // Flush the target first, so that a power failure cannot leave the file without a name.
  flushDirectorySync(to.parent)
  if (from.parent.absolute !== to.parent.absolute) flushDirectorySync(from.parent)
}
