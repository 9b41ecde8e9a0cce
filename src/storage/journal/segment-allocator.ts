/**
 * Provides the file for the next segment ahead of time, and recycles or deletes obsolete segments.
 *
 * A new file must be filled with zeros first, which writes every byte twice. So obsolete segments are kept as
 * spares, and later segments overwrite them. See `record.ts` for why their old records are never read.
 */
import assert from 'node:assert/strict'
import type { FailpointRegistry } from '../../../failpoints/index.ts'
import {
  assertSpace,
  bestEffort,
  claimBlocks,
  flushDirectory,
  flushDirectorySync,
  type Path,
  removeFile,
  tryLockIfSupported,
} from '../../base/files/index.ts'
import {
  type BackgroundOperation,
  type BackgroundReporter,
  classifyWriteFailure,
  hitLikeSystemCall,
} from '../../base/index.ts'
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
  /** Returns the size of the last commit that needed a new segment, or 0. */
  readonly commitBytes: () => number
  /** The obsolete segments that an earlier owner left. */
  readonly obsolete: readonly number[]
  readonly failpoints: FailpointRegistry | undefined
  /** The failpoint that precedes the disposal of a segment. */
  readonly removeSite: string
  /** Poisons the journal. */
  readonly onFailure: (cause: unknown) => void
  readonly report: BackgroundReporter
}

export interface SegmentRequest {
  readonly minBytes: number
  /** At least `minBytes`. A smaller file is used only if no other can be allocated. */
  readonly preferredBytes: number
  readonly priority: WritePriority
  /** Whether the commit can do without a new segment, so that it must not take one from the reserve. */
  readonly isOptional: boolean
}

interface SpareSegment {
  readonly sequence: number
  readonly bytes: number
}

/** A file that already has the name of the next segment. */
interface NextFile {
  readonly bytes: number
  isNameDurable: boolean
}

/** With free space for this many segments, deletion can be left to the thread pool. */
const ampleSegments = 16
/** Spare segments never occupy more than this share of the free space. */
const maxSpareShare = 1 / 8

export class SegmentAllocator {
  readonly reserve: Reserve
  readonly #options: AllocatorOptions
  /** Closed segments that no durable commit needs. Each becomes a spare, or is disposed of. */
  readonly #obsolete: number[]
  /** Obsolete segments whose disposal failed. It is retried when space is needed. */
  readonly #undisposed: number[] = []
  /** Obsolete segments that are kept for recycling. They keep their names until then. */
  readonly #spares: SpareSegment[] = []
  /** The first segment without an open file. The journal may already have commits for it in memory. */
  #nextSequence: number
  /** The last segment whose file a flush has waited for. */
  #awaitedSequence = 0
  #next: NextFile | undefined
  #filling: { readonly path: Path; readonly bytes: number; readonly done: Promise<void> } | undefined
  /** Whether {@link #filling} has failed. That field stays set until the fill's promise settles. */
  #hasFillFailed = false
  /** The background flush of the directory. There is at most one, because each keeps a descriptor until a later tick. */
  #nameFlush: Promise<void> | undefined
  /** The outcome of the last allocation, which reveals limits that `statfs` does not show. */
  #lastAllocation: 'none' | 'succeeded' | 'failed' = 'none'
  /** Whether a segment has been shrunk for the reserve. */
  #hasShrunk = false
  #isClosed = false

  constructor(options: AllocatorOptions) {
    this.#options = options
    this.#obsolete = [...options.obsolete]
    this.#nextSequence = options.sequence + 1
    this.reserve = new Reserve(options.directory, options.reserveBytes, () => this.#flushDirectorySync())
  }

  /** Total size of the next file, the spares and the reserve. */
  get totalBytes(): number {
    const spareBytes = this.#spares.reduce((sum, { bytes }) => sum + bytes, 0)
    return (this.#next?.bytes ?? 0) + spareBytes + this.reserve.totalBytes
  }

  get hasFailedToAllocate(): boolean {
    return this.#lastAllocation === 'failed'
  }

  /**
   * Whether an allocation has failed or the reserve is incomplete. Unlike `statfs`, this also reveals a
   * quota.
   */
  get isShortOfSpace(): boolean {
    return this.#lastAllocation === 'failed' || !this.reserve.admits('normal')
  }

  get hasSpares(): boolean {
    return this.#spares.length > 0
  }

  /** Takes over a closed segment, once the commit that made it obsolete is durable. */
  retire(sequence: number): void {
    this.#obsolete.push(sequence)
  }

  /** Keeps obsolete segments as spares, and disposes of at most `maxDisposals`. Returns whether any are left. */
  collect(maxSpares: number, maxDisposals: number): boolean {
    for (let disposals = 0; disposals < maxDisposals && this.#obsolete.length > 0;) {
      const sequence = this.#obsolete.pop() as number
      if (this.#spares.length < maxSpares && this.#keepAsSpare(sequence)) continue
      this.#dispose(sequence)
      disposals += 1
    }
    return this.#obsolete.length > 0
  }

  /** Disposes of the obsolete segments now, because their space is needed. */
  reclaim(): void {
    if (!this.canAffordSpares()) this.giveUpSpares()
    for (const sequence of [...this.#obsolete.splice(0), ...this.#undisposed.splice(0)])
      this.#dispose(sequence)
  }

  /** Returns whether the disk has room for `count` spares. */
  canAffordSpares(count: number = this.#spares.length): boolean {
    if (count === 0) return true
    if (this.isShortOfSpace) return false
    const { directory, fileBytes } = this.#options
    return (
      this.tryTo('clean_up', () => count * fileBytes() <= maxSpareShare * directory.space().freeBytes) ??
      false
    )
  }

  /** Makes the spares obsolete again, so that none is recycled. Changes no file. */
  giveUpSpares(): void {
    for (const { sequence } of this.#spares.splice(0)) this.#obsolete.push(sequence)
  }

  /** Recycles the next file, or allocates it in the background. After a failure, {@link take} tries again. */
  prepare(): void {
    // An incomplete reserve has first claim on free space.
    if (this.#next || this.#filling || this.#isClosed || !this.reserve.admits('normal')) return
    this.tryTo('allocate', () => {
      if (this.#nextOrRecycledBytes() === 0)
        this.#fill(this.#options.fileBytes(), false).catch((error) => this.#report('allocate', error))
    })
  }

  /**
   * Starts to allocate a next file of exactly `bytes`, unless it exists or another file is being filled. Returns
   * false if the last allocation or the current fill has failed, as a fill does at once on a disk without inodes.
   */
  prepareExactly(bytes: number): boolean {
    if (this.#filling === undefined && this.#nextOrRecycledBytes() !== bytes)
      this.#fill(bytes, true).catch((error) => this.#report('allocate', error))
    // A blocking allocation may have succeeded since the fill failed, and taken the last inode.
    return !this.hasFailedToAllocate && !this.#hasFillFailed
  }

  /** Returns whether `bytes` can be allocated with room to spare, and the reserve is complete. */
  hasAmpleSpace(bytes: number): boolean {
    if (this.isShortOfSpace) return false
    const { directory, fileBytes } = this.#options
    return directory.space().freeBytes >= 2 * (bytes + fileBytes())
  }

  /** Returns whether a next file of `bytes` exists, or the last attempt to allocate one succeeded. */
  isLikelyAvailable(bytes: number): boolean {
    return this.#nextBytes() === bytes || this.#lastAllocation === 'succeeded'
  }

  /**
   * Returns a size of at least `minBytes` for a new segment. If the next file already exists or is being
   * filled, and is large enough, its size is chosen so that the file can be used.
   */
  plannedBytes(minBytes: number): number {
    const bytes = this.#nextBytes() || (this.#filling?.bytes ?? 0)
    return bytes >= minBytes ? bytes : Math.max(minBytes, this.#options.fileBytes())
  }

  /** Returns whether the next file has exactly `bytes`, and can be opened without a flush. */
  isReady(bytes: number): boolean {
    return this.#next?.bytes === bytes && this.#next.isNameDurable
  }

  /**
   * Allocates the file of segment `sequence` off the event loop. Returns early if a blocking write opens that
   * segment in the meantime, or if the allocator is closed.
   */
  async makeReady(sequence: number, bytes: number): Promise<void> {
    this.#awaitedSequence = sequence
    while (sequence === this.#nextSequence && !this.#isClosed && !this.isReady(bytes)) {
      if (this.#nextOrRecycledBytes() === bytes) await this.#flushName(this.#next as NextFile)
      else if (this.#filling !== undefined) await this.#filling.done
      else
        await this.#fill(bytes, true).catch((error) => {
          if (sequence === this.#nextSequence) throw error
          this.#report('allocate', error)
        })
    }
  }

  async prepared(): Promise<void> {
    await this.#filling?.done
  }

  prepareSync(minBytes = 1): void {
    if (this.#nextOrRecycledBytes() < minBytes) this.reclaim()
    if (this.#nextBytes() >= minBytes) return
    this.#allocateSync(Math.max(minBytes, this.#options.fileBytes()))
  }

  /** Opens the file for the next segment. Its name and size are durable. */
  take({ minBytes, preferredBytes, priority, isOptional }: SegmentRequest): {
    file: SegmentFile
    fileBytes: number
  } {
    try {
      this.prepareSync(preferredBytes)
    } catch (error) {
      if (this.#nextBytes() < minBytes) {
        if (isOptional || !this.reserve.admits(priority, 1) || this.reserve.fileBytes < minBytes) throw error
        this.reserve.moveTo(this.#nextPath)
        this.#next = undefined
      }
      this.#report('allocate', error)
    }
    const fileBytes = this.#nextBytes()
    return { file: this.takeExactly(this.#nextSequence, fileBytes), fileBytes }
  }

  /** Opens the file of segment `sequence`, whose size is already fixed. Blocks unless it is ready. */
  takeExactly(sequence: number, bytes: number): SegmentFile {
    assert(sequence === this.#nextSequence, 'segment files are opened in order')
    if (this.#nextOrRecycledBytes() !== bytes) this.#allocateSync(bytes)
    if (!this.#next?.isNameDurable) this.#flushDirectorySync()
    const file = new SegmentFile(this.#nextPath)
    this.#next = undefined
    this.#nextSequence += 1
    return file
  }

  close(): void {
    this.#isClosed = true
    // The next open deletes a file that remains, or reports that it cannot.
    const { path, done } = this.#filling ?? {}
    const remove = (): void => bestEffort(() => path?.unlink())
    // On Windows, wait until the file has been filled and closed. A file that is deleted while open can stay
    // listed but unreadable, which would make a copy of the directory fail.
    if (process.platform === 'win32') void done?.then(remove)
    else remove()
  }

  /** Runs work for which no caller waits, and reports an I/O error. Any other error is a bug, and poisons the journal. */
  tryTo<T>(operation: BackgroundOperation, work: () => T): T | undefined {
    try {
      return work()
    } catch (error) {
      if (classifyWriteFailure(error) === undefined) this.#options.onFailure(error)
      this.#report(operation, error)
      return undefined
    }
  }

  /** Ignores errors after {@link close}, because the application may have deleted the directory by then. */
  #report(operation: BackgroundOperation, error: unknown): void {
    if (!this.#isClosed) this.#options.report(operation, error)
  }

  /**
   * Keeps an obsolete segment as a spare, if it has the size of the coming segments and the next file is
   * already provided for. Returns whether the segment was kept.
   */
  #keepAsSpare(sequence: number): boolean {
    if (!this.canAffordSpares(this.#spares.length + 1)) return false
    const { directory, fileBytes } = this.#options
    const bytes = this.tryTo('clean_up', () => {
      const size = directory.join(segmentName(sequence)).stat()?.size
      const hasNext = this.#nextBytes() > 0 || this.#filling !== undefined
      return hasNext && size === fileBytes() ? size : undefined
    })
    if (bytes !== undefined) this.#spares.push({ sequence, bytes })
    return bytes !== undefined
  }

  #dispose(sequence: number): void {
    if (!this.tryTo('clean_up', () => this.#recycleOrDelete(sequence))) this.#undisposed.push(sequence)
  }

  /**
   * Returns false if the reserve needs the segment, but a write of the previous owner still has it locked.
   */
  #recycleOrDelete(sequence: number): boolean {
    hitLikeSystemCall(this.#options.failpoints, this.#options.removeSite)
    const { directory, fileBytes } = this.#options
    const path = directory.join(segmentName(sequence))
    const stats = path.stat()
    if (stats === undefined) return true
    const isForReserve = this.reserve.needs(stats.size)
    // Recycling a file that has a second hard link would overwrite the copy behind that link. A former
    // reserve file is recycled anyway, because votes on a full disk depend on getting it back.
    const mayOverwrite = stats.links === 1 || (isForReserve && stats.size === this.reserve.fileBytes)
    // The reserve shrinks a segment before it adopts it. If that was interrupted, the smaller size may not be
    // durable, so the file must not become the next segment.
    const mayBeShrunk =
      stats.size <= this.reserve.fileBytes && (this.#hasShrunk || sequence < this.#options.sequence)
    const isForNext = !mayBeShrunk && stats.size === fileBytes() && this.#nextBytes() === 0
    // A segment from before this open may be a sparse or reflink copy, which does not own its disk blocks.
    // Claiming them means writing the file again, which is worth it only for the reserve.
    const hasBlocks = (): boolean =>
      sequence > this.#options.sequence ||
      (isForReserve ? claimBlocks(path, 0, this.reserve.fileBytes) : path.ownsBlocks())
    if (mayOverwrite && (isForReserve || isForNext) && hasBlocks()) {
      const isRecycled = path.withFile('write', (file) => {
        // Without locks, assume that the previous owner may still be writing to its tail.
        if (!(tryLockIfSupported(file, 'exclusive') ?? sequence > this.#options.sequence)) return false
        this.#hasShrunk ||= isForReserve && stats.size > this.reserve.fileBytes
        if (isForReserve) this.reserve.adopt(path, file)
        else this.#install(path, stats.size)
        return true
      })
      if (isRecycled || isForReserve) return isRecycled
    }
    if (directory.space().freeBytes > ampleSegments * fileBytes()) removeFile(path)
    else path.unlink()
    return true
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

  /** Like {@link #nextBytes}, but if there is no next file, tries to make one of a spare segment. */
  #nextOrRecycledBytes(): number {
    while (this.#nextBytes() === 0 && this.hasSpares && !this.#isClosed)
      this.#dispose((this.#spares.pop() as SpareSegment).sequence)
    return this.#nextBytes()
  }

  #allocateSync(bytes: number): void {
    this.#lastAllocation = 'failed'
    allocateFileSync(this.#nextPath, bytes)
    this.#lastAllocation = 'succeeded'
    this.#next = { bytes, isNameDurable: false }
  }

  /** @param replaces Whether the file replaces an existing next file, which has the wrong size. */
  #fill(bytes: number, replaces: boolean): Promise<void> {
    const path = temporaryPath(this.#options.directory)
    const filled = this.#fillAndInstall(path, bytes, replaces).finally(() => {
      this.#filling = undefined
      this.#hasFillFailed = false
    })
    this.#filling = { path, bytes, done: filled.catch(() => undefined) }
    return filled
  }

  async #fillAndInstall(path: Path, bytes: number, replaces: boolean): Promise<void> {
    const sequence = this.#nextSequence
    const isAwaited = (): boolean => this.#awaitedSequence === this.#nextSequence
    try {
      // Create the file before the first `await`. If that fails, as without inodes, the next commit of this turn
      // then knows that it cannot count on a new segment.
      assertSpace(path.parent, bytes)
      await fillFile(path.open('create-new'), bytes, isAwaited, this.#options.commitBytes())
      this.#lastAllocation = 'succeeded'
      if (this.#isClosed) return
      if (this.#nextBytes() === 0 || (replaces && sequence === this.#nextSequence)) this.#install(path, bytes)
      else path.unlink()
    } catch (error) {
      this.#lastAllocation = 'failed'
      this.#hasFillFailed = true
      // The caller gets the first error, and the next open deletes a file that remains.
      bestEffort(() => path.unlink())
      throw error
    }
  }

  /** Flushes the new name in the background, so that the commit that rotates does not have to. */
  #install(path: Path, bytes: number): void {
    path.renameTo(this.#nextPath)
    this.#next = { bytes, isNameDurable: false }
    if (this.#nameFlush === undefined)
      this.#flushName(this.#next).catch((error) => this.#report('allocate', error))
  }

  /** If a flush is already in flight, this only waits for it. That flush may have begun too early for `next`. */
  #flushName(next: NextFile): Promise<void> {
    this.#nameFlush ??= flushDirectory(this.#options.directory).then(
      () => {
        this.#nameFlush = undefined
        next.isNameDurable = true
      },
      (error) => {
        this.#nameFlush = undefined
        this.#failIfFlushFailed(error)
        throw error
      },
    )
    return this.#nameFlush
  }

  #flushDirectorySync(): void {
    try {
      flushDirectorySync(this.#options.directory)
    } catch (error) {
      this.#failIfFlushFailed(error)
      throw error
    }
  }

  /**
   * Failing to open the directory is harmless. But a failed flush may have held the name of any new file, and
   * cannot be retried.
   */
  #failIfFlushFailed(error: unknown): void {
    if ((error as NodeJS.ErrnoException).syscall !== 'open' && !this.#isClosed) this.#options.onFailure(error)
  }
}
