/** Provides the file for the next segment ahead of time, and recycles or deletes obsolete segments. */
import {
  bestEffort,
  flushDirectory,
  flushDirectorySync,
  type Path,
  removeFile,
  tryLockIfSupported,
} from '../files/index.ts'
import { Reserve, type WritePriority } from './reserve.ts'
import { allocateFileSync, fillFile, SegmentFile, temporaryPath } from './segment-file.ts'
import { segmentName } from './segment-header.ts'

interface AllocatorOptions {
  readonly directory: Path
  /** The number of the recovered tail segment. */
  readonly sequence: number
  readonly reserveBytes: number
  /** Returns the size for the next segment. */
  readonly fileBytes: () => number
  /** Disposes of all obsolete segments now, because their space is needed. */
  readonly reclaim: () => void
  readonly onFlushFailure: (cause: unknown) => void
}

interface SegmentRequest {
  readonly minBytes: number
  /** At least `minBytes`. A smaller file is used only if no other can be allocated. */
  readonly preferredBytes: number
  readonly priority: WritePriority
}

/** A file that already has the name of the next segment. */
interface NextFile {
  readonly bytes: number
  isNameDurable: boolean
}

/** With free space for this many segments, deletion can be left to the thread pool. */
const ampleSegments = 16

export class SegmentAllocator {
  readonly reserve: Reserve
  readonly #options: AllocatorOptions
  #nextSequence: number
  #next: NextFile | undefined
  #filling: { readonly path: Path; readonly done: Promise<void> } | undefined
  #isClosed = false

  constructor(options: AllocatorOptions) {
    this.#options = options
    this.#nextSequence = options.sequence + 1
    this.reserve = new Reserve(options.directory, options.reserveBytes)
  }

  /** Total size of the next file and the reserve. */
  get totalBytes(): number {
    return (this.#next?.bytes ?? 0) + this.reserve.totalBytes
  }

  /** Allocates the next file in the background. After a failure, {@link take} tries again. */
  prepare(): void {
    // An incomplete reserve has first claim on free space.
    if (this.#next || this.#filling || this.#isClosed || !this.reserve.admits('normal')) return
    const path = temporaryPath(this.#options.directory)
    const done = this.#fill(path)
      .catch(() => bestEffort(() => path.unlink()))
      .finally(() => {
        this.#filling = undefined
      })
    this.#filling = { path, done }
  }

  async prepared(): Promise<void> {
    await this.#filling?.done
  }

  prepareSync(minBytes = 1): void {
    if (this.#nextBytes() < minBytes) this.#options.reclaim()
    if (this.#nextBytes() >= minBytes) return
    const bytes = Math.max(minBytes, this.#options.fileBytes())
    allocateFileSync(this.#nextPath, bytes)
    this.#next = { bytes, isNameDurable: false }
  }

  /** Opens the file for the next segment. Its name and size are durable. */
  take({ minBytes, preferredBytes, priority }: SegmentRequest): { file: SegmentFile; fileBytes: number } {
    try {
      this.prepareSync(preferredBytes)
    } catch (error) {
      if (this.#nextBytes() < minBytes) {
        if (!this.reserve.admits(priority, 1) || this.reserve.fileBytes < minBytes) throw error
        this.reserve.moveTo(this.#nextPath)
        this.#next = undefined
      }
    }
    const fileBytes = this.#nextBytes()
    try {
      if (!this.#next?.isNameDurable) flushDirectorySync(this.#options.directory)
    } catch (error) {
      this.#reportFlushFailure(error)
      throw error
    }
    const file = new SegmentFile(this.#nextPath)
    this.#next = undefined
    this.#nextSequence += 1
    return { file, fileBytes }
  }

  /**
   * Recycles or deletes an obsolete segment. Returns false if the reserve needs it but it is still pinned.
   */
  dispose(sequence: number): boolean {
    const { directory, fileBytes } = this.#options
    const path = directory.join(segmentName(sequence))
    const stats = path.stat()
    if (stats === undefined) return true
    const isForReserve = this.reserve.needs(stats.size)
    // Recycling a file with a second hard link would overwrite the other copy. A former reserve file is
    // the exception, because a full disk depends on it.
    const mayOverwrite = stats.links === 1 || (isForReserve && stats.size === this.reserve.fileBytes)
    if (mayOverwrite && (isForReserve || (stats.size === fileBytes() && this.#nextBytes() === 0))) {
      const isRecycled = path.withFile('write', (file) => {
        // Without locks, assume that the previous owner may still be writing to its tail.
        if (!(tryLockIfSupported(file, 'exclusive') ?? sequence > this.#options.sequence)) return false
        if (isForReserve) this.reserve.adopt(path, file)
        else {
          // An interrupted adoption may have shrunk the file without making its new size durable.
          if (stats.size <= this.reserve.fileBytes) file.flushSync()
          this.#install(path, stats.size)
        }
        return true
      })
      if (isRecycled || isForReserve) return isRecycled
    }
    if (directory.space().freeBytes > ampleSegments * fileBytes()) removeFile(path)
    else path.unlink()
    return true
  }

  close(): void {
    this.#isClosed = true
    bestEffort(() => this.#filling?.path.unlink())
  }

  get #nextPath(): Path {
    return this.#options.directory.join(segmentName(this.#nextSequence))
  }

  /** Returns the size of the next file, which a previous owner may have left, or 0 if there is none. */
  #nextBytes(): number {
    const found = this.#next === undefined ? this.#nextPath.stat() : undefined
    if (found !== undefined) this.#next = { bytes: found.size, isNameDurable: false }
    return this.#next?.bytes ?? 0
  }

  async #fill(path: Path): Promise<void> {
    if (this.#nextBytes() > 0) return
    const bytes = this.#options.fileBytes()
    await fillFile(path, bytes)
    if (this.#isClosed) return
    if (this.#nextBytes() > 0) path.unlink()
    else this.#install(path, bytes)
  }

  /** Flushes the new name in the background, so that the commit that rotates does not have to. */
  #install(path: Path, bytes: number): void {
    path.renameTo(this.#nextPath)
    const next = { bytes, isNameDurable: false }
    this.#next = next
    flushDirectory(this.#options.directory).then(
      () => {
        next.isNameDurable = true
      },
      (error) => this.#reportFlushFailure(error),
    )
  }

  /** Failing to open the directory is harmless, but a failed flush cannot be retried. */
  #reportFlushFailure(error: unknown): void {
    if ((error as NodeJS.ErrnoException).syscall !== 'open' && !this.#isClosed)
      this.#options.onFlushFailure(error)
  }
}
