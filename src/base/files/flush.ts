import { FeatureDisabledError, hasCode } from '../index.ts'
import type { OpenMode } from './file-system.ts'
import type { Path } from './path.ts'

/**
 * Makes the directory's entries durable: the files created, renamed and removed in it, but not their content.
 * @throws {FeatureDisabledError} If the file system cannot do that.
 */
export async function flushDirectory(path: Path): Promise<void> {
  const directory = path.open('directory')
  try {
    await directory.flush()
  } catch (error) {
    throw explainRefusal(path, error)
  } finally {
    directory.closeSync()
  }
}

export function flushDirectorySync(path: Path): void {
  path.withFile('directory', (directory) => {
    try {
      directory.flushSync()
    } catch (error) {
      throw explainRefusal(path, error)
    }
  })
}

/** Some network and FUSE file systems refuse to flush a directory. No retry helps, unlike after an I/O error. */
function explainRefusal(directory: Path, cause: unknown): unknown {
  if (!hasCode(cause, 'EINVAL', 'ENOTSUP', 'EOPNOTSUPP', 'ENOSYS')) return cause
  const message =
    `Cannot flush the directory ${directory}: its file system does not support that, so a power failure could ` +
    'lose whole files. Use a directory on a local disk. In a container, use a volume instead of a shared folder'
  return new FeatureDisabledError('directory flush', message, { cause })
}

/** Only Windows needs write access to flush a file. */
const fileMode: OpenMode = process.platform === 'win32' ? 'write' : 'read'

/** Makes the file's content and size durable, including writes through other descriptors. */
export async function flushFile(path: Path): Promise<void> {
  const file = path.open(fileMode)
  try {
    await file.flush()
  } finally {
    file.closeSync()
  }
}

export function flushFileSync(path: Path): void {
  path.withFile(fileMode, (file) => file.flushSync())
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
