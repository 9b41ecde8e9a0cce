/**
 * A write-ahead log of commits in preallocated segment files. A commit costs one durable write.
 *
 * Invariants:
 * - Segments are written in order, so a crash can tear only the end of the journal.
 * - Each segment starts with a summary of the older ones, so recovery replays only the last.
 * - No record is written before the files that it refers to are durable.
 * - A segment is deleted or recycled only after the commit that made it obsolete is durable.
 * - After a failed flush, nothing more is written or acknowledged.
 * - An exception of any type either leaves a commit without effect, or poisons the journal. A store must call
 *   `fail` if it throws after its first change.
 * - If no file descriptor is available, a new commit that needs one is rejected. A commit that is already
 *   visible waits for a descriptor instead, at most until the journal is closed.
 *
 * The journal makes these assumptions about the disk:
 * - A completed `O_DSYNC` write is durable.
 * - A torn write changes no byte outside its range.
 * - A torn write does not damage a byte that already has the value being written.
 */

import assert from 'node:assert/strict'
import { scheduler } from 'node:timers/promises'
import type { FailpointRegistry } from '../../../failpoints/index.ts'
import { type GrowingBuffer, privateSlab } from '../../base/codec/index.ts'
import { bestEffort, type Clock, type OwnerLock, type Path, writeFullySync } from '../../base/files/index.ts'
import {
  type BackgroundOperation,
  type BackgroundReporter,
  type Durability,
  hitLikeSystemCall,
  isOutOfDescriptors,
  isOutOfSpace,
  nextTurn,
  toInDoubtError,
} from '../../base/index.ts'
import { CommitGroup } from './commit-group.ts'
import { DurableEndRecorder } from './durable-end.ts'
import { encodeSegmentSummary, type FoundJournal, type SealedSegment } from './find-journal.ts'
import { IdleTimer } from './idle-timer.ts'
import { JournalFailpoints, type JournalSites } from './journal-failpoints.ts'
import { freeBuffer, freeImage, type OpenSegment, placeIndex, writableImage } from './open-segment.ts'
import {
  type RecordRole,
  recordBytes,
  recordHeaderBytes,
  type SegmentBytes,
  wrapSegment,
  writeRecordHeader,
} from './record.ts'
import { defaultReserveBytes, type WritePriority } from './reserve.ts'
import { SegmentAllocator, type SegmentRequest } from './segment-allocator.ts'
import { canOpenSegment, roundUpToPage, SegmentFile } from './segment-file.ts'
import {
  encodeIdentity,
  encodeSegmentHeader,
  type JournalKind,
  segmentCorruption,
  segmentHeaderBytes,
  segmentName,
  segmentSeed,
} from './segment-header.ts'
import { SegmentReader } from './segment-reader.ts'
import { checkCommitSize, defaultSegmentBytes, segmentBytesForCommits } from './segment-size.ts'
import { stabilizeTail } from './stabilize-tail.ts'

interface JournalOptions {
  readonly directory: Path
  /** The store's name in errors. */
  readonly log: string
  readonly kind: JournalKind
  /** Released when the journal is closed. */
  readonly lock: OwnerLock
  /** The segments that hold live records. Other sealed segments are deleted. */
  readonly needed: ReadonlySet<number>
  /** Whether a needed segment may be missing. Reading it then throws `CorruptionError`. Default: false. */
  readonly allowMissingSegments?: boolean | undefined
  /** A fixed size for new segments. Default: a size that grows with the store and its commits. */
  readonly segmentBytes?: number | undefined
  /** Whether segments have the size of the reserve files instead, so that each can take the place of one. */
  readonly hasUniformFiles?: boolean
  /** Returns the store's summary of all earlier records, for the start of a new segment. */
  readonly segmentSummary: () => Uint8Array
  /**
   * The index of the tail, to which the store appends a record's row after it has added the record. The journal moves
   * the rows into the seal when it starts the next segment. See `segment-index.ts`.
   */
  readonly tailIndex?: GrowingBuffer
  /** Called before an idle journal frees its buffers. The store must let go of the results of `read`. */
  readonly onIdle?: () => void
  readonly files?: ReferencedFiles
  readonly failpoints: FailpointRegistry | undefined
  readonly sites: JournalSites
  readonly report: BackgroundReporter
}

/** The numbered files to which a store's records refer. Each has its space before a record refers to it. */
export interface ReferencedFiles {
  /** Returns the files that are not durable yet. */
  undurable(): number[]
  isDurable(number: number): boolean
  /**
   * Makes `numbers` durable, unless `isOwner` returns false. May be repeated if it found no file descriptor. Any
   * other error goes to `onFailure` at once, because the promise settles only when all of its I/O has ended.
   */
  flush(
    numbers: readonly number[],
    isOwner: () => boolean,
    onFailure: (cause: unknown) => void,
  ): Promise<void>
  /** Makes all files durable, whether or not {@link flush} is in progress. */
  flushSync(): void
}

export interface SpaceRequest {
  /** The total size of the commit's records. See {@link recordBytes}. */
  readonly bytes: number
  /** The most that the commit adds to the index of the tail, in bytes. Default: 0. */
  readonly indexBytes?: number
  readonly priority: WritePriority
  /** The minimum {@link Journal.reserveBytes} required after this commit. Default: 0. */
  readonly reserveBytes?: number
  /**
   * Determines how the commit gets a new segment:
   * - `blocking` (the default): at once, so that a failure rejects the commit and leaves the journal usable.
   * - `background`: during the next flush, off the event loop. A failure then poisons the journal, so the
   *   journal allocates at once instead unless it {@link Journal.canAllocateLater}.
   */
  readonly durability?: Durability
  /** Whether to move to a new segment even if the commit fits into the tail. Default: false. */
  readonly startsSegment?: boolean
}

/**
 * Interval between checks that the segment file still exists. Checking on every commit costs 10%, because an
 * fstat makes Linux persist the timestamps with the next write.
 */
const linkCheckIntervalMs = 100

/** Space kept in every segment for the close marker and the seal. */
const trailerBytes = 2 * recordHeaderBytes

/** The limit on spare segments, unless the journal has more live ones. */
const minSpareLimit = 32

const descriptorRetryMs = 20

export class Journal {
  readonly failpoints: JournalFailpoints
  readonly #options: JournalOptions
  readonly #clock: Clock
  readonly #idleTimer: IdleTimer
  readonly #journalId: Buffer
  readonly #allocator: SegmentAllocator
  readonly #reader: SegmentReader
  readonly #durableEnd: DurableEndRecorder
  /** The live segments before the tail. */
  readonly #sealed = new Map<number, SealedSegment>()
  /** The sealed segments that had no file when the journal was opened. */
  readonly #missing: readonly number[]
  /** The segments with open files, in order, ending with the tail. */
  readonly #open: OpenSegment[]
  #tail: OpenSegment
  #summaryBytes: number
  /** The largest commit that has started a segment since the journal was opened. */
  #largestCommitBytes = 0
  /**
   * The size of the last commit that did not fit into its segment. Large commits are the likeliest not to
   * fit, so this estimates the size of the commits that take most of the space.
   */
  #rotatingCommitBytes = 0
  /** Reused for the next image, because allocating megabytes triggers garbage collection pauses. */
  #spareBuffer: Buffer | undefined
  #waiting = new CommitGroup()
  #inFlight: CommitGroup | undefined
  /** The segment that the thread pool is writing to. Its file and its image must outlive that write. */
  #writing: OpenSegment | undefined
  #lastWriteMs = Number.POSITIVE_INFINITY
  #isScheduled = false
  #nextCleanUp: Promise<void> | undefined
  /** Whether the write in flight is waiting for a file descriptor, and so has no I/O in progress. */
  #isWaitingForDescriptors = false
  #linksCheckedAtMs = Number.NEGATIVE_INFINITY
  #hasCloseMarker: boolean
  #isInCommit = false
  #isEnded = false
  #hasClosedFiles = false
  #failure: { readonly cause: unknown } | undefined

  /**
   * Resumes the journal at the end of `found`, all of which is durable on return.
   * @throws {CorruptionError} If a needed segment is missing.
   */
  constructor(found: FoundJournal, options: JournalOptions) {
    const { directory, log, kind, lock, needed, report, segmentBytes } = options
    const { segment: image, sequence, end, older, journalId } = found
    for (const [number, sealed] of found.segmentSummary.sealed)
      if (needed.has(number)) this.#sealed.set(number, sealed)
    this.#missing = [...needed].filter((number) => number !== sequence && !older.includes(number))
    const [missing] = this.#missing
    if (missing !== undefined && !options.allowMissingSegments)
      throw segmentCorruption(log, missing, 'is missing')
    stabilizeTail(directory, found)
    this.#options = options
    this.#clock = directory.fileSystem.clock
    this.failpoints = new JournalFailpoints(options.failpoints, options.sites)
    this.#idleTimer = new IdleTimer(this.#clock, () => this.#shrinkIfIdle())
    this.#journalId = journalId
    this.#reader = new SegmentReader(directory, journalId)
    this.#summaryBytes = found.segmentSummary.end
    this.#hasCloseMarker = found.durableBefore + recordHeaderBytes === end
    const file = new SegmentFile(directory.join(segmentName(sequence)))
    this.#tail = { sequence, file, fileBytes: image.bytes.length, image, imageFrom: 0, end, durableEnd: end }
    this.#open = [this.#tail]
    try {
      this.#allocator = new SegmentAllocator({
        directory,
        sequence,
        reserveBytes: found.reserveBytes ?? defaultReserveBytes(directory, segmentBytes),
        // Grow with the summary, or a large one would leave room for only one commit per segment.
        fileBytes: () => Math.max(this.#preferredSegmentBytes(), roundUpToPage(3 * this.#summaryBytes)),
        commitBytes: () => this.#rotatingCommitBytes,
        obsolete: older.filter((number) => !needed.has(number)),
        failpoints: options.failpoints,
        removeSite: options.sites.removeSegment,
        onFailure: (cause) => this.fail(cause),
        report: (operation, cause) => this.#report(operation, cause),
      })
      if (lock.store === undefined) {
        // A lock file without an ID usually means a new journal. But a store with data can lack the ID too,
        // and must open even on a full disk. So a failure of these steps does not fail the open.
        bestEffort(
          () => this.#allocator.prepareSync(),
          (error) => report('allocate', error),
        )
        bestEffort(
          () => lock.recordStoreId(encodeIdentity({ kind, journalId })),
          (error) => report('record_durable_end', error),
        )
      }
    } catch (error) {
      file.close()
      throw error
    }
    this.#durableEnd = new DurableEndRecorder(lock, this.#clock, report)
    this.#durableEnd.advance(sequence, end)
    this.#idleTimer.schedule()
    this.#cleanUp()
    if (this.#failure === undefined) return
    // An open that fails leaves the caller nothing to close.
    this.abort()
    throw this.#failure.cause
  }

  /** The failure that poisoned the journal, if any. */
  get failure(): { readonly cause: unknown } | undefined {
    return this.#failure
  }

  /** The number of the tail segment. */
  get sequence(): number {
    return this.#tail.sequence
  }

  /** The size of the tail's file. */
  get tailBytes(): number {
    return this.#tail.fileBytes
  }

  /** The space that the summary took when a segment was last started, or when that failed. */
  get summaryBytes(): number {
    return this.#summaryBytes
  }

  get isDurable(): boolean {
    return this.#tail.durableEnd === this.#tail.end
  }

  get usedBytes(): number {
    return this.#segments.reduce((sum, { end }) => sum + end, 0)
  }

  /** Total size of all files, including preallocated and spare ones. */
  get fileBytes(): number {
    return this.#segments.reduce((sum, { fileBytes }) => sum + fileBytes, this.#allocator.totalBytes)
  }

  /** The space available for a summary and a commit on a full disk. */
  get reserveBytes(): number {
    return this.#allocator.reserve.fileBytes
  }

  /**
   * Ensures that a commit fits into the tail, rotating if necessary.
   * @throws {InvalidArgumentError} If recovery could not read the resulting segment.
   * @throws A system error, or a lack of memory. The journal is unchanged, unless {@link failure} is set.
   */
  reserveSpace(request: SpaceRequest): void {
    const {
      bytes,
      indexBytes = 0,
      priority,
      reserveBytes = 0,
      durability = 'blocking',
      startsSegment = false,
    } = request
    checkCommitSize(this.#options, bytes, reserveBytes)
    // An idle journal has no image. Allocate it while a lack of memory can still reject the commit, and let
    // the timer free it again if the commit is rejected later.
    writableImage(this.#tail)
    this.#idleTimer.schedule()
    // The flush of a blocking commit has to complete the pending files anyway. Do that now, while a failure
    // can still reject this commit.
    if (durability === 'blocking') this.prepareFlushSync()
    const { reserve } = this.#allocator
    if (!reserve.admits(priority) || reserve.fileBytes < reserveBytes) this.#growReserve(reserveBytes)
    const freeBytes = this.#tail.fileBytes - this.#tail.end - bytes - trailerBytes
    if (startsSegment || freeBytes < 0) this.#rotate(request, durability, false)
    else if (freeBytes < (this.#options.tailIndex?.length ?? 0) + indexBytes)
      this.#rotateForIndex(request, durability)
    if (this.#failure !== undefined) throw this.#failure.cause
  }

  /**
   * Returns whether the allocation of another file of `bytes` can be left to the next flush, because there is
   * ample disk space and file descriptors are available now. If the descriptors are gone by then, the flush
   * waits for them.
   */
  canAllocateLater(bytes: number): boolean {
    let promised = bytes
    for (const { file, fileBytes } of this.#open) if (file === undefined) promised += fileBytes
    return this.#allocator.hasAmpleSpace(promised) && canOpenSegment(this.#options.directory)
  }

  /**
   * Takes over the files for which the records wait, and blocks until they are allocated and durable. A blocking
   * flush then has only the records left to write. Call it before any blocking allocation too, which could
   * otherwise take the disk space of these files.
   *
   * The commits that need these files may already be visible, and cannot be rejected then. So a failure poisons
   * the journal. The exception is a lack of file descriptors, after which the work remains pending.
   *
   * @see `docs/design.md`, "How does a blocking write take over a background allocation?"
   */
  prepareFlushSync(): void {
    this.#takeOver(() => this.#options.files?.flushSync())
    // The segments come last, because they keep their descriptors until they are written. That write waits
    // for the referenced files, which would then wait for the same descriptors.
    for (const segment of this.#open)
      if (segment.file === undefined) this.#takeOver(() => this.#fileOf(segment))
  }

  /**
   * Appends a record and returns its offset. `fill` must write the body into `image` at offset `at`. The
   * record is durable after the next flush.
   */
  add(bodyBytes: number, role: RecordRole, fill: (image: SegmentBytes, at: number) => void): number {
    const { end: offset, durableEnd, fileBytes } = this.#tail
    const image = writableImage(this.#tail)
    assert(!this.#isEnded, 'the journal is open')
    assert(offset + recordBytes(bodyBytes) + recordHeaderBytes <= fileBytes, 'the record and a seal fit')
    fill(image, offset + recordHeaderBytes)
    const startsCommit = !this.#isInCommit
    this.#tail.end = writeRecordHeader(image, {
      offset,
      bodyBytes,
      durableBefore: durableEnd,
      role,
      startsCommit,
    })
    this.#isInCommit = role === 'part'
    this.#hasCloseMarker = false
    this.#idleTimer.reset()
    return offset
  }

  /**
   * Makes all records durable. Blocking code cannot wait for a background write that is in flight, so it
   * writes the bytes of that write again.
   */
  flushSync(): void {
    if (this.#failure !== undefined) throw this.#failure.cause
    try {
      this.#checkLinks()
      this.prepareFlushSync()
      this.failpoints.hitSync('write')
      this.#assertDurable(this.#options.files?.undurable())
      for (const segment of this.#open) {
        const { image, durableEnd, end } = segment
        if (durableEnd < end) this.#fileOf(segment).writeSync(image.bytes, durableEnd, end)
        if (segment === this.#tail) this.failpoints.hitSync('flush')
        this.#markDurable(segment, end)
      }
      this.#inFlight?.succeed()
      this.#acknowledge(this.#takeWaiting())
    } catch (cause) {
      this.fail(cause)
      throw cause
    }
  }

  /** Resolves when all records added so far are durable. Concurrent callers share one write. */
  flush(): Promise<void> {
    if (this.isDurable) return Promise.resolve()
    if (this.#failure !== undefined) return Promise.reject(this.#failure.cause)
    const nowMs = this.#clock.now()
    const written = this.#waiting.wait(nowMs)
    if (this.#inFlight !== undefined) return written
    // Collect the commits of this tick, unless that takes longer than a write.
    if (nowMs - (this.#waiting.awaitedSinceMs ?? nowMs) > this.#lastWriteMs) void this.#writeGroups()
    else if (!this.#isScheduled) {
      this.#isScheduled = true
      void nextTurn().then(() => {
        this.#isScheduled = false
        void this.#writeGroups()
      })
    }
    return written
  }

  /** Resolves when the background allocation of the next segment has finished. */
  nextReady(): Promise<void> {
    return this.#allocator.prepared()
  }

  /** Disposes of a sealed segment once the current commit is durable. Ignores the tail. */
  free(sequence: number): void {
    if (!this.#sealed.delete(sequence) || this.#missing.includes(sequence)) return
    this.#reader.closeFile(sequence)
    this.whenDurable(() => this.#retire(sequence))
  }

  /** Age of the oldest pending {@link flush}, or 0. */
  get longestWaitMs(): number {
    const awaitedSinceMs = this.#inFlight?.awaitedSinceMs ?? this.#waiting.awaitedSinceMs
    return awaitedSinceMs === undefined ? 0 : this.#clock.now() - awaitedSinceMs
  }

  /** The group of the current commit. */
  get group(): CommitGroup {
    return this.#waiting
  }

  whenDurable(callback: () => void): void {
    this.#waiting.onDurable.push(callback)
  }

  /**
   * Returns at least `[from, to)` of a segment, unless it ends earlier. Valid until the next read or rotation, or
   * until the journal is idle.
   */
  read(sequence: number, from: number, to: number): SegmentBytes {
    if (this.#missing.includes(sequence)) throw segmentCorruption(this.#options.log, sequence, 'is missing')
    const open = this.#open.find((segment) => segment.sequence === sequence)
    if (open !== undefined && from >= open.imageFrom) return open.image
    const storedTo = Math.min(to, open?.imageFrom ?? to)
    // An idle journal releases the reader's files and buffer.
    this.#idleTimer.schedule()
    const stored = this.#reader.read(sequence, from, storedTo)
    if (open === undefined || storedTo === to) return stored
    // The records that were added after an idle period may not be in the file yet.
    const recent = open.image.bytes.subarray(storedTo, Math.min(to, open.end))
    return wrapSegment(privateSlab.concat([stored.bytes, recent]), stored.seed, from)
  }

  /** Returns the offset after the last commit of a live segment. */
  endOf(sequence: number): number {
    const segment = sequence === this.#tail.sequence ? this.#tail : this.#sealed.get(sequence)
    assert(segment !== undefined, 'the segment is live')
    return segment.end
  }

  /** Flushes, then appends an empty record that proves to recovery that all earlier ones were durable. */
  close(): void {
    this.failpoints.releaseHolds()
    try {
      if (!this.isDurable) this.flushSync()
      if (!this.#hasCloseMarker) {
        this.add(0, 'last', () => undefined)
        this.flushSync()
      }
      this.#allocator.tryTo('record_durable_end', () =>
        this.#options.lock.recordDurableEndSync([this.#tail.sequence, this.#tail.end]),
      )
      this.#allocator.giveUpSpares()
      this.#allocator.reclaim()
    } finally {
      this.#end()
    }
  }

  /** Closes the files as SIGKILL would. */
  abort(): void {
    this.failpoints.releaseHolds()
    if (this.failpoints.isHolding)
      this.fail(new Error('the journal was closed while a failpoint held its write'))
    // A write in flight cannot be cancelled. Complete it, so that it cannot overwrite the next owner's
    // records.
    else if (this.#inFlight !== undefined && !this.#isEnded)
      try {
        this.flushSync()
      } catch (cause) {
        // The callers who wait for the write get the error.
        this.fail(cause)
      }
    this.#end()
  }

  /** Poisons the journal and rejects all pending flushes. */
  fail(cause: unknown): void {
    this.#failure ??= { cause }
    this.#allocator.giveUpSpares()
    this.#inFlight?.fail(cause)
    this.#takeWaiting().fail(cause)
  }

  get #segments(): readonly SealedSegment[] {
    return [...this.#sealed.values(), this.#tail]
  }

  get #isWritable(): boolean {
    return !this.#isEnded && this.#failure === undefined
  }

  #preferredSegmentBytes(): number {
    const { directory, segmentBytes, hasUniformFiles } = this.#options
    if (hasUniformFiles) return this.reserveBytes
    if (segmentBytes !== undefined) return segmentBytes
    return Math.max(
      defaultSegmentBytes(directory, this.sequence + 1, this.usedBytes),
      segmentBytesForCommits(directory, this.#largestCommitBytes),
    )
  }

  #report(operation: BackgroundOperation, cause: unknown): void {
    const { log, report } = this.#options
    const hasPoisoned = this.#failure?.cause === cause
    report(operation, hasPoisoned ? toInDoubtError({ log, operation }, cause) : cause)
  }

  #takeOver(work: () => void): void {
    try {
      work()
    } catch (cause) {
      if (!isOutOfDescriptors(cause)) this.fail(cause)
      throw cause
    }
  }

  /**
   * Rotates for a commit that would fit into the tail, but only in the room of its index. On a full disk, the commit
   * takes that room, and the index is left out. So an index never uses up the reserve, or what a rewrite has gained.
   */
  #rotateForIndex(request: SpaceRequest, durability: Durability): void {
    if (this.#allocator.isShortOfSpace) return
    try {
      this.#rotate(request, durability, true)
    } catch (error) {
      if (!isOutOfSpace(error) || this.#failure !== undefined) throw error
      this.#report('allocate', error)
    }
  }

  /** Blocks even an asynchronous commit, because that must be rejected if the reserve cannot grow. */
  #growReserve(minBytes: number): void {
    this.prepareFlushSync()
    this.#allocator.reclaim()
    this.#allocator.reserve.replenish(minBytes)
  }

  /** Returns the file and size of the next segment. In the background, the next flush opens the file. */
  #nextFile(request: SegmentRequest, durability: Durability): Pick<OpenSegment, 'file' | 'fileBytes'> {
    const allocator = this.#allocator
    const fileBytes = allocator.plannedBytes(request.preferredBytes)
    // The allocator provides files in the order of the segments. If the tail is still waiting for its file,
    // the allocator's next file belongs to an earlier segment than the new one.
    const isNext = this.#tail.file !== undefined
    // A flush makes the referenced files durable before it writes any segment, and needs descriptors for
    // that. A segment that is opened now could take the last ones, and would keep them until it is written.
    const mayOpen = durability === 'background' && isNext && !this.#options.files?.undurable().length
    if (mayOpen && allocator.isReady(fileBytes)) return allocator.take(request)
    // If an allocation fails in the background, it is too late to use a reserve file instead. So a vote
    // leaves its allocation to the background only if one has recently succeeded. statfs alone would miss a
    // quota.
    const isSafe = request.priority !== 'essential' || allocator.isLikelyAvailable(fileBytes)
    const mayWait = durability === 'background' && isSafe && this.canAllocateLater(fileBytes)
    if (mayWait && (!isNext || allocator.prepareExactly(fileBytes))) return { file: undefined, fileBytes }
    this.prepareFlushSync()
    return allocator.take(request)
  }

  #fileOf(segment: OpenSegment): SegmentFile {
    segment.file ??= this.#allocator.takeExactly(segment.sequence, segment.fileBytes)
    return segment.file
  }

  #rotate(
    { bytes, indexBytes = 0, priority }: SpaceRequest,
    durability: Durability,
    isOptional: boolean,
  ): void {
    hitLikeSystemCall(this.#options.failpoints, this.#options.sites.nextSegment)
    // This rotation may take the last reserve file. Recovery then learns the size of the reserve files from
    // the header of the tail, so that header must be durable first.
    if (this.#allocator.reserve.isAlmostEmpty && this.#tail.durableEnd === 0) {
      this.failpoints.assertCanBlock()
      this.prepareFlushSync()
      this.flushSync()
    }
    // If the disk is probably still full, find out before encoding the summary. That can take many
    // milliseconds, which every rejected commit would waste.
    if (priority === 'normal' && this.#allocator.hasFailedToAllocate) {
      this.prepareFlushSync()
      this.#allocator.prepareSync()
    }
    const previous = { end: this.#tail.end, fileBytes: this.#tail.fileBytes }
    const sealed = new Map([...this.#sealed, [this.sequence, previous]])
    const segmentSummary = encodeSegmentSummary({ sealed, body: this.#options.segmentSummary() })
    this.#summaryBytes = segmentHeaderBytes + recordBytes(segmentSummary.length)
    const minBytes = this.#summaryBytes + bytes + trailerBytes
    const preferredBytes = Math.max(minBytes + indexBytes, 2 * this.#summaryBytes)
    this.#rotatingCommitBytes = bytes
    // The image is the largest allocation, so make it while a lack of memory can still reject the commit.
    this.#imageBuffer(this.#allocator.plannedBytes(preferredBytes))
    const { file, fileBytes } = this.#nextFile({ minBytes, preferredBytes, priority, isOptional }, durability)
    try {
      assert(fileBytes >= minBytes, 'the new segment holds the summary and the commit')
      this.#largestCommitBytes = Math.max(this.#largestCommitBytes, bytes)
      const header = {
        kind: this.#options.kind,
        journalId: this.#journalId,
        sequence: this.sequence + 1,
        reserveBytes: this.reserveBytes,
        fileBytes,
      }
      const buffer = this.#imageBuffer(fileBytes)
      this.#spareBuffer = undefined
      encodeSegmentHeader(buffer, header)
      this.#sealed.set(this.sequence, previous)
      const { tailIndex } = this.#options
      if (tailIndex !== undefined) placeIndex(this.#tail, tailIndex.bytes)
      tailIndex?.clear()
      const image = wrapSegment(buffer, segmentSeed(header))
      const { sequence } = header
      this.#tail = { sequence, file, fileBytes, image, imageFrom: 0, end: segmentHeaderBytes, durableEnd: 0 }
      this.#open.push(this.#tail)
      this.add(segmentSummary.length, 'last', (_, at) => buffer.set(segmentSummary, at))
      if (file !== undefined) this.#allocator.prepare()
    } catch (cause) {
      // The allocator has already handed out this segment's file, so another attempt would get the file of
      // the following segment. The rotation cannot be repeated, and therefore poisons the journal.
      this.fail(cause)
      if (file !== this.#tail.file) file?.close()
      throw cause
    }
  }

  #imageBuffer(bytes: number): Buffer {
    if (this.#spareBuffer?.length !== bytes) this.#spareBuffer = Buffer.allocUnsafeSlow(bytes)
    return this.#spareBuffer
  }

  async #writeGroups(): Promise<void> {
    if (this.#inFlight !== undefined || this.#isEnded) return
    while (this.#waiting.awaitedSinceMs !== undefined && !this.isDurable && this.#isWritable) {
      const group = this.#takeWaiting()
      const ranges = this.#open.map((segment) => ({ segment, to: segment.end }))
      const last = this.#tail
      // Files that are added from now on belong to later records.
      const referenced = this.#options.files?.undurable() ?? []
      this.#inFlight = group
      const startedAtMs = this.#clock.now()
      try {
        this.#checkLinks()
        if (referenced.length > 0) await this.#whenDescriptorsAllow(() => this.#flushFiles(referenced))
        const writeHold = this.#isWritable ? this.failpoints.hit('write') : undefined
        if (writeHold !== undefined) await writeHold
        for (const { segment, to } of ranges) {
          if (segment.file === undefined && this.#isWritable)
            await this.#whenDescriptorsAllow(() => this.#allocate(segment))
          if (segment.durableEnd < to && this.#isWritable) {
            this.#assertDurable(referenced)
            this.#writing = segment
            await this.#fileOf(segment).write(segment.image.bytes, segment.durableEnd, to)
            this.#writing = undefined
          }
          const flushHold = segment === last && this.#isWritable ? this.failpoints.hit('flush') : undefined
          if (flushHold !== undefined) await flushHold
          if (!this.#isWritable) break
          this.#markDurable(segment, to)
        }
      } catch (cause) {
        const isAwaited = group.awaitedSinceMs !== undefined
        this.fail(cause)
        if (!isAwaited && !this.#isEnded) this.#report('background_write', cause)
      }
      this.#inFlight = undefined
      this.#lastWriteMs = this.#clock.now() - startedAtMs
      if (this.#isWritable) this.#acknowledgeInBackground(group)
    }
    if (this.#isEnded) this.#closeFiles()
    // If no records were added during the last write, that write also satisfies the waiting flushes.
    else if (this.isDurable && this.#isWritable) this.#acknowledgeInBackground(this.#takeWaiting())
  }

  /**
   * Repeats `work` until it finds free file descriptors. The commits that need its files are already
   * visible, and cannot be rejected. As with a slow disk, they wait until the journal is closed or poisoned.
   */
  async #whenDescriptorsAllow(work: () => Promise<void>): Promise<void> {
    for (let isFirst = true; this.#isWritable; isFirst = false) {
      try {
        return await work()
      } catch (error) {
        if (!isOutOfDescriptors(error)) throw error
        if (isFirst) this.#report('allocate', error)
      }
      // If the journal was closed during the attempt, waiting would only delay the release of its lock.
      if (!this.#isWritable) return
      // Unlike a timer of the file system's clock, this keeps the process alive for the callers who wait.
      this.#isWaitingForDescriptors = true
      await scheduler.wait(descriptorRetryMs)
      this.#isWaitingForDescriptors = false
    }
  }

  async #flushFiles(numbers: readonly number[]): Promise<void> {
    const isOwner = (): boolean => this.#isWritable
    await this.#options.files?.flush(numbers, isOwner, (cause) => this.fail(cause))
  }

  #assertDurable(referenced: readonly number[] = []): void {
    for (const number of referenced)
      assert(this.#options.files?.isDurable(number), 'a file is durable before a record that refers to it')
  }

  async #allocate(segment: OpenSegment): Promise<void> {
    // However many segments a group fills, it needs the descriptors of only two at a time.
    this.#sealFinished()
    await this.#allocator.makeReady(segment.sequence, segment.fileBytes)
    if (!this.#isWritable) return
    this.#fileOf(segment)
    if (segment === this.#tail) this.#allocator.prepare()
  }

  #markDurable(segment: OpenSegment, end: number): void {
    if (end <= segment.durableEnd) return
    const oldest = this.#open.find((open) => open.durableEnd < open.end)
    assert(segment === oldest && end <= segment.end, 'records become durable in order')
    segment.durableEnd = end
    this.#durableEnd.advance(segment.sequence, end)
  }

  #checkLinks(): void {
    const nowMs = this.#clock.now()
    if (nowMs - this.#linksCheckedAtMs < linkCheckIntervalMs) return
    this.#linksCheckedAtMs = nowMs
    for (const { file } of this.#open) file?.assertLinked()
    this.#options.lock.assertHeld()
  }

  #takeWaiting(): CommitGroup {
    const group = this.#waiting
    this.#waiting = new CommitGroup()
    return group
  }

  #acknowledge(group: CommitGroup): void {
    assert(this.#failure === undefined, 'nothing is acknowledged after a failed flush')
    group.succeed()
    this.#cleanUp()
  }

  /** Nobody could catch an exception, such as a failed allocation. The group is durable all the same. */
  #acknowledgeInBackground(group: CommitGroup): void {
    try {
      this.#acknowledge(group)
    } catch (cause) {
      this.fail(cause)
      this.#report('clean_up', cause)
    }
  }

  /** Seals finished segments and disposes of obsolete ones. */
  #cleanUp(): void {
    if (!this.#isWritable) return
    // Dispose of as many segments as were filled, to keep pace with a program that never yields. Beyond that,
    // dispose of one per tick, so that a large purge does not block the event loop.
    const maxDisposals = Math.max(1, this.#sealFinished())
    const maxSpares = this.#idleTimer.isLongIdle ? 0 : Math.max(minSpareLimit, this.#sealed.size)
    if (this.#allocator.collect(maxSpares, maxDisposals)) this.#cleanUpLater()
    else this.#allocator.prepare()
    if (this.#allocator.hasSpares) this.#idleTimer.schedule()
  }

  #cleanUpLater(): void {
    this.#nextCleanUp ??= nextTurn().then(() => {
      this.#nextCleanUp = undefined
      this.#cleanUp()
    })
  }

  /** Seals the segments that have a durable successor, unless one is still being written. Returns their number. */
  #sealFinished(): number {
    let count = 0
    for (let at = 0; (this.#open[at + 1]?.durableEnd ?? 0) > 0;)
      if (this.#open[at] === this.#writing) at += 1
      else {
        this.#seal(this.#open.splice(at, 1)[0] as OpenSegment)
        count += 1
      }
    return count
  }

  /** Hands an obsolete segment to the allocator, or leaves that to {@link #seal} if its file is still open. */
  #retire(sequence: number): void {
    assert(sequence < this.sequence && !this.#sealed.has(sequence), 'only obsolete segments are deleted')
    const open = this.#open.find((segment) => segment.sequence === sequence)
    if (open === undefined) this.#allocator.retire(sequence)
    else open.isObsolete = true
  }

  /** Gives back the memory and the disk space that only a busy journal needs. */
  #shrinkIfIdle(): void {
    if (!this.#isWritable) return
    const isIdle = this.#idleTimer.isIdle && this.isDurable && this.#open.length === 1 && !this.#inFlight
    if (isIdle) {
      this.#options.onIdle?.()
      this.#reader.release()
      freeImage(this.#tail)
      freeBuffer(this.#spareBuffer)
      this.#spareBuffer = undefined
    }
    // Spare segments cost more to replace than buffers, so they are kept longer.
    if (this.#idleTimer.isLongIdle || !this.#allocator.canAffordSpares()) {
      this.#allocator.giveUpSpares()
      this.#cleanUp()
    }
    if (!isIdle || this.#allocator.hasSpares) this.#idleTimer.schedule()
  }

  /**
   * Records that a durable successor exists, so that recovery notices its loss, and stores the segment's index. The
   * seal need not be durable.
   */
  #seal(segment: OpenSegment): void {
    const { file, end: offset, durableEnd, indexBytes = 0 } = segment
    const image = writableImage(segment)
    assert(file !== undefined && durableEnd === offset, 'a segment is durable before it is sealed')
    const end = writeRecordHeader(image, {
      offset,
      bodyBytes: indexBytes,
      durableBefore: offset,
      role: 'seal',
      startsCommit: false,
    })
    file.close()
    this.#allocator.tryTo('clean_up', () =>
      file.path.withFile('write', (buffered) =>
        writeFullySync(buffered, image.bytes.subarray(offset, end), offset),
      ),
    )
    this.#spareBuffer = image.bytes
    if (segment.isObsolete) this.#allocator.retire(segment.sequence)
  }

  #end(): void {
    if (this.#isEnded) return
    this.#isEnded = true
    this.#allocator.close()
    this.#reader.release()
    this.#durableEnd.stop()
    this.#idleTimer.stop()
    this.#takeWaiting().fail(new Error('the journal was closed without a flush'))
    if (this.#inFlight === undefined || this.failpoints.isHolding || this.#isWaitingForDescriptors)
      this.#closeFiles()
    // After a failure the write in flight may change the file, so the lock is kept until it completes.
    else if (this.#failure === undefined) {
      for (const { file } of this.#open) file?.pin()
      this.#options.lock.release()
    }
  }

  #closeFiles(): void {
    if (this.#hasClosedFiles) return
    this.#hasClosedFiles = true
    for (const { file } of this.#open) file?.close()
    this.#options.lock.release()
  }
}
