/**
 * A reader pins a file by holding it open with a shared lock. The owner may delete a pinned file, but does
 * not overwrite or truncate it. Pinning needs only read access, and works across processes and containers.
 */
import { FeatureDisabledError, hasCode, ReadFailedError } from '../index.ts'
import { decorate, type LockMode, type OpenFile } from './file-system.ts'
import { Path } from './path.ts'

/** Like `tryLock`, but returns `undefined` where locks are not supported. */
export function tryLockIfSupported(file: OpenFile, mode: LockMode): boolean | undefined {
  try {
    return file.tryLock(mode)
  } catch (error) {
    if (error instanceof FeatureDisabledError) return undefined
    throw error
  }
}

/** Opens and pins a file. Fails with `ENOENT` if the owner is removing it. */
export function openPinned(path: Path): OpenFile {
  const file = path.open('read')
  try {
    // Check the name again, because the owner may have recycled the file before the lock was taken.
    if (tryLockIfSupported(file, 'shared') !== false && path.exists()) return file
    throw Object.assign(new Error(`${path} has just been removed`), { code: 'ENOENT', syscall: 'open' })
  } catch (error) {
    file.closeSync()
    throw error
  }
}

interface Pin {
  readonly file: OpenFile
  references: number
}

function unreference(pin: Pin): void {
  pin.references -= 1
  if (pin.references === 0) pin.file.closeSync()
}

/** The owner removed a file that a reader had no descriptor to pin. A new view will not need that file. */
export class PinLostError extends ReadFailedError {
  constructor(path: Path) {
    const cause = new Error(
      `${path} was removed while it was in use; raise "ulimit -n", so that it can be kept open`,
    )
    super({ log: path.parent.absolute, reason: 'other', cause })
  }
}

function openUnpinned(path: Path): OpenFile {
  try {
    return openPinned(path)
  } catch (error) {
    // On Windows, `EPERM` means either a file that is being deleted or a lack of permission.
    const isRemoved = hasCode(error, 'ENOENT') || (hasCode(error, 'EPERM') && path.isDeleted())
    throw isRemoved ? new PinLostError(path) : error
  }
}

/** Descriptors that pins always leave to the rest of the process. */
const descriptorsToLeave = 64

/**
 * Keeps selected files of a directory readable by name, even after their owner deletes them.
 *
 * Pins use at most half of the process's spare file descriptors, so call `pin` first for the files that the
 * owner will delete first. A file beyond that limit is pinned only while it is open, and opening it throws
 * {@link PinLostError} if the owner has deleted it.
 */
export class PinnedFiles {
  /** The directory, on a file system that redirects to the pinned files. */
  readonly directory: Path
  readonly #source: Path
  readonly #files = new Map<string, Pin>()
  readonly #unpinned = new Set<string>()
  readonly #maxPins: number

  constructor(source: Path) {
    const { fileSystem } = source
    this.#source = source
    this.#maxPins = (fileSystem.spareDescriptorsSync() - descriptorsToLeave) / 2
    const redirecting = decorate(fileSystem, {
      openSync: (path, mode) => {
        if (this.#unpinned.has(path)) return openUnpinned(new Path(path, fileSystem))
        const pin = this.#files.get(path)
        if (pin === undefined) return fileSystem.openSync(path, mode)
        pin.references += 1
        return decorate(pin.file, { closeSync: () => unreference(pin), close: async () => unreference(pin) })
      },
      statSync: (path) => this.#files.get(path)?.file.statSync() ?? fileSystem.statSync(path),
    })
    this.directory = new Path(source.absolute, redirecting)
  }

  /** Returns false if the file does not exist. */
  pin(name: string): boolean {
    const path = this.#source.join(name)
    if (this.#files.has(path.absolute)) return true
    if (this.#files.size >= this.#maxPins) {
      this.#unpinned.add(path.absolute)
      return path.exists()
    }
    try {
      this.#files.set(path.absolute, { file: openPinned(path), references: 1 })
      return true
    } catch (error) {
      if (hasCode(error, 'ENOENT')) return false
      throw error
    }
  }

  /** Returns whether {@link pin} had a descriptor for the file. */
  isPinned(name: string): boolean {
    return this.#files.has(this.#source.join(name).absolute)
  }

  /** Files opened through {@link directory} stay valid until they are closed. Idempotent. */
  release(): void {
    for (const pin of this.#files.values()) unreference(pin)
    this.#files.clear()
  }
}
