/** Copies the last live entries of old segments to the tail, so that the segments can be freed. See README.md. */
import type { FailpointRegistry } from '../../../../failpoints/index.ts'
import {
  type BackgroundReporter,
  CorruptionError,
  type Durability,
  hitNeverInDoubt,
  isOutOfDescriptors,
  isOutOfSpace,
  nextTurn,
  toReadError,
  type WriteGuard,
} from '../../../base/index.ts'
import type { Journal } from '../../journal/index.ts'
import type { CommitWriter } from '../commits/commit-writer.ts'
import { discardIndexesIfWrong } from './locate-entries.ts'
import type { LogState } from './log-state.ts'
import { readCopies } from './read-copies.ts'
import { bytesOf, type RecordWriter, type Space, spaceFor } from './record-writer.ts'
import type { Segment } from './segments.ts'
import type { SharedContent } from './shared-content.ts'

interface RewriterDeps {
  /** The journal's name in errors. */
  readonly name: string
  readonly journal: Journal
  readonly content: SharedContent
  readonly records: RecordWriter
  readonly writer: CommitWriter
  readonly guard: WriteGuard
  readonly failpoints: FailpointRegistry | undefined
  readonly report: BackgroundReporter
}

/** How many times the size of the live entries the sealed segments may take. */
const maxSpaceFactor = 3
const maxStepBytes = 256 * 1024
const operation = 'rewrite'

const isSparse = ({ liveBytes, fileBytes }: Segment): boolean => maxSpaceFactor * liveBytes <= fileBytes
/**
 * Whether at least an eighth of the segment is dead, so that rewriting it frees space. Fresh copies have no
 * dead bytes, so a disk that stays full cannot cause the same entries to be copied again and again.
 */
const hasRoomToGain = ({ deadBytes, fileBytes }: Segment): boolean => 8 * deadBytes >= fileBytes

export class Rewriter {
  readonly #deps: RewriterDeps
  /** What the logs have written since the last step within a commit. */
  #writtenBytes = 0
  /** The last segment that a log's commit has found sealed. The background loop must not chase its later copies. */
  #lastSequence = 0
  #isRunning = false
  #isStopped = false

  constructor(deps: RewriterDeps) {
    this.#deps = deps
  }

  get #isTooLarge(): boolean {
    const { journal, content } = this.#deps
    return (
      content.segments.sealedBytes > maxSpaceFactor * content.segments.liveBytes + 2 * journal.reserveBytes
    )
  }

  get #stepBytes(): number {
    return Math.min(maxStepBytes, this.#deps.journal.reserveBytes / 16)
  }

  /**
   * Call it at the end of a commit that adds and removes no entries, such as a vote. Such a commit takes no
   * rewrite step. But it fills a segment, which a single live entry can then keep from being freed. So the
   * next call of {@link keepPace} takes the steps for these bytes too, at most enough to search two segments.
   */
  noteWritten(bytes: number): void {
    this.#writtenBytes = Math.min(this.#writtenBytes + bytes, this.#deps.journal.reserveBytes / 2)
  }

  /** Call it at the end of a commit that has added or removed entries, and has written `bytes`. Never throws. */
  keepPace(bytes: number, durability: Durability): void {
    this.#writtenBytes += bytes
    for (; this.#writtenBytes >= this.#stepBytes; this.#writtenBytes -= this.#stepBytes)
      if (!this.#shrink(this.#deps.journal.sequence - 1, durability)) {
        this.#writtenBytes = 0
        break
      }
    this.#lastSequence = this.#deps.journal.sequence - 1
    if (this.#isTooLarge && !this.#isRunning) void this.#shrinkInBackground()
  }

  /**
   * Performs one rewrite step, or seals the tail, to free space for a commit that has found the disk full.
   * Returns false if no progress is possible.
   * @param lastSequence The tail when the commit first failed. Later segments hold only copies.
   */
  makeRoom(lastSequence: number): boolean {
    const { journal, content, records } = this.#deps
    // Measure the partly trimmed records first. Their estimated size can be far too high, for example if a
    // trim has removed the only large entry of a record.
    for (const log of content.unmeasured)
      if (this.#attempt(() => this.#measure(log))) content.unmeasured.delete(log)
    const victims = this.#victims(lastSequence, (segment) => isSparse(segment) || hasRoomToGain(segment))
    if (this.#step(victims, 'blocking')) return true
    if (journal.sequence > lastSequence || !hasRoomToGain(content.segments.tail)) return false
    // Only a sealed segment can be freed.
    return this.#attempt(() =>
      records.reserveSpace({ bytes: 0, priority: 'essential', durability: 'blocking', startsSegment: true }),
    )
  }

  stop(): void {
    this.#isStopped = true
  }

  async #shrinkInBackground(): Promise<void> {
    const { journal, writer, guard, report } = this.#deps
    this.#isRunning = true
    try {
      for (await nextTurn(); !this.#isStopped; await nextTurn()) {
        guard.enter(operation)
        const hasStepped = this.#shrink(this.#lastSequence, 'background')
        guard.leave()
        if (!hasStepped) break
        await journal.flush().then(
          () => writer.finishFlush(operation),
          (cause) => writer.finishFlush(operation, { cause }),
        )
      }
    } catch (error) {
      if (!this.#isStopped) report(operation, error)
    }
    this.#isRunning = false
  }

  /** Takes a step if the journal is too large. Returns whether there may be another. */
  #shrink(lastSequence: number, durability: Durability): boolean {
    return this.#isTooLarge && this.#step(this.#victims(lastSequence, isSparse), durability)
  }

  /** Returns the segments to rewrite, with the least work first. */
  #victims(lastSequence: number, qualifies: (segment: Segment) => boolean): Segment[] {
    return [...this.#deps.content.segments.sealed.values()]
      .filter((segment) => segment.sequence <= lastSequence && !segment.isDamaged && qualifies(segment))
      .sort((a, b) => a.liveBytes - b.liveBytes)
  }

  /**
   * Copies some live records of the first victim (a segment chosen for rewriting) to the tail. Returns
   * whether there was progress: a part of the victim is done, a victim turned out to be damaged, or a wrong
   * index has been discarded.
   */
  #step(victims: readonly Segment[], durability: Durability): boolean {
    const { name, records, failpoints } = this.#deps
    const [victim] = victims
    if (victim === undefined) return false
    const hasCopied = this.#attempt(() => {
      hitNeverInDoubt(failpoints, 'log.shared.rewrite', { log: name, operation })
      try {
        this.#copy([victim], this.#stepBytes, (space) =>
          records.reserveSpace({ ...space, priority: 'normal', durability }),
        )
      } catch (error) {
        if (!isOutOfSpace(error)) throw error
        if (!this.#rewriteIntoReserve(victims)) throw error
      }
    })
    return hasCopied || victims.some(({ isDamaged }) => isDamaged)
  }

  /**
   * On a full disk, copies the live entries of whole segments into a reserve file, in one commit.
   *
   * The freed segments must be large enough in total to replace that reserve file. One segment suffices,
   * unless the reserve files have been enlarged since it was written. Returns false, and copies nothing, if
   * the victims are too small or their live entries do not fit into a reserve file.
   */
  #rewriteIntoReserve(victims: readonly Segment[]): boolean {
    const { journal, records, writer } = this.#deps
    // A batch is taken from the front of the list. A segment there may free too little, or have too many live
    // entries, although a batch without it would work. So also try the large and the small segments alone.
    const isSmall = ({ fileBytes }: Segment): boolean => fileBytes < journal.reserveBytes
    const batch =
      this.#batchForReserve(victims) ??
      this.#batchForReserve(victims.filter((victim) => !isSmall(victim))) ??
      this.#batchForReserve(victims.filter(isSmall))
    if (batch === undefined) return false
    this.#copy(batch, Number.POSITIVE_INFINITY, ({ bytes }) => {
      // A tail with only votes may be a reserve file. It returns to the reserve once its successor is durable, and only
      // then is it known whether two files remain for votes.
      records.reserveSpace({ bytes, priority: 'essential' })
      writer.flushSync(operation)
      records.reserveSpace({ bytes, priority: 'replacement' })
    })
    return true
  }

  /** Returns the first victims that together can replace a reserve file, if their live entries fit into one. */
  #batchForReserve(victims: readonly Segment[]): Segment[] | undefined {
    const { reserveBytes, summaryBytes } = this.#deps.journal
    let [fileBytes, liveBytes] = [0, 0]
    for (const [at, victim] of victims.entries()) {
      fileBytes += victim.fileBytes
      liveBytes += victim.liveBytes
      if (summaryBytes + liveBytes > reserveBytes) break
      if (fileBytes >= reserveBytes) return victims.slice(0, at + 1)
    }
    return undefined
  }

  /** Copies about `maxBytes` of each victim, in one commit. `reserveSpace` must make that fit into the tail. */
  #copy(victims: readonly Segment[], maxBytes: number, reserveSpace: (space: Space) => void): void {
    const { journal, content, records } = this.#deps
    // Try with an estimate first, or each commit that a full disk rejects would read the victims in vain.
    const estimate = victims.reduce((sum, { liveBytes }) => sum + Math.min(liveBytes, maxBytes), 0)
    reserveSpace({ bytes: estimate, indexBytes: 0 })
    if (!this.#areCurrent(victims)) return
    const found = []
    for (const victim of victims) {
      const read = this.#read(victim, () => readCopies(this.#deps, victim, maxBytes))
      if (read === undefined) return
      found.push({ victim, ...read })
    }
    const copies = found.flatMap(({ copies }) => copies)
    reserveSpace(spaceFor(copies.map(({ part }) => part)))
    if (!this.#areCurrent(victims)) return
    const { segments } = content
    try {
      for (const [at, { log, generation, row, record, part }] of copies.entries()) {
        const offset = records.add(
          { kind: 'copy', logId: log.id, generation },
          part,
          undefined,
          at === copies.length - 1,
        )
        const bytes = bytesOf(part)
        const copy = {
          from: record.from,
          to: record.to,
          sequence: segments.tail.sequence,
          offset,
          bytes,
          liveBytes: bytes,
        }
        log.records.set(row, copy)
        segments.add(copy)
        segments.remove(record)
      }
      for (const { victim, end } of found) victim.rewrittenTo = end
    } catch (cause) {
      // This commit is unfinished, but the originals of its copies may already have been freed. It cannot be
      // undone, and the records of the next commit would pass for its end. So poison the journal.
      journal.fail(cause)
      throw cause
    }
  }

  /**
   * A failpoint's callback may read while space is reserved. If that read meets a wrong index, all
   * segments and rows are replaced, and the step must start over.
   */
  #areCurrent(victims: readonly Segment[]): boolean {
    const { sealed } = this.#deps.content.segments
    return victims.every((victim) => sealed.get(victim.sequence) === victim)
  }

  /** Replaces the estimated sizes of the log's partly trimmed or truncated records with the real ones. */
  #measure(log: LogState): void {
    const { content } = this.#deps
    const rows = log.ranges.flatMap(({ from, to }) => [log.records.find(from), log.records.find(to - 1)])
    for (const row of new Set(rows)) {
      if (row === undefined) continue
      const record = log.records.get(row)
      const segment = content.segments.of(record)
      if (record.liveBytes === record.bytes || segment.isDamaged) continue
      const copy = this.#read(segment, () => content.readCopy(log, record))
      if (copy === undefined) {
        this.#measure(log)
        return
      }
      const liveBytes = bytesOf(copy)
      content.segments.resize(record, liveBytes)
      log.records.set(row, { ...record, liveBytes })
    }
  }

  /**
   * Runs `read`. If the segment turns out to be unreadable, it is not tried again. If its index turns out to be
   * wrong, the result is `undefined`, and the caller must start over, because all entries have been located again.
   */
  #read<T>(segment: Segment, read: () => T): T | undefined {
    const { content, journal } = this.#deps
    try {
      try {
        return read()
      } catch (error) {
        if (error instanceof CorruptionError && discardIndexesIfWrong(content, journal, segment))
          return undefined
        throw error
      }
    } catch (error) {
      // A `RangeError` is a lack of memory, which passes like a lack of descriptors.
      segment.isDamaged ||= !isOutOfDescriptors(error) && !(error instanceof RangeError)
      throw toReadError(this.#deps.name, error)
    }
  }

  /** Returns whether `work` has succeeded. No caller waits for a rewrite, so a failure goes to the observer. */
  #attempt(work: () => void): boolean {
    const { journal, writer, report } = this.#deps
    if (journal.failure !== undefined) return false
    try {
      work()
      return true
    } catch (error) {
      report(operation, writer.toWriteError(error, operation))
      return false
    }
  }
}
