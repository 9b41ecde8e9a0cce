/** The writable backend of a journal-backed log. It encodes each commit as one or more journal records. */

import assert from 'node:assert/strict'
import type { FailpointRegistry } from '../../../../failpoints/index.ts'
import { type Durability, PoisonedError } from '../../../base/index.ts'
import { type Journal, PendingCommits, recordBytes } from '../../journal/index.ts'
import { type BackendStats, type FlushFailure, firstChangedIndex, type LogWrites } from '../backend.ts'
import { encodeChange, type LogChange } from '../commits/change.ts'
import { CommitWriter } from '../commits/commit-writer.ts'
import { type RecordPart, splitIntoRecords, writePart } from '../commits/entry-records.ts'
import { ReadingBackend, type ReadingBackendDeps } from '../commits/reading-backend.ts'
import { requiredReserveBytes } from '../commits/summary-budget.ts'
import { indexRowBytes } from './entry-index.ts'
import type { LogContent, ObsoleteFiles } from './log-content.ts'

interface JournalBackendDeps extends Omit<ReadingBackendDeps, 'sizes'> {
  readonly content: LogContent
  readonly journal: Journal
  readonly failpoints: FailpointRegistry | undefined
}

export class JournalBackend extends ReadingBackend {
  readonly #deps: JournalBackendDeps
  readonly #writer: CommitWriter
  readonly #pending = new PendingCommits()
  /** Number of truncated entries not yet replaced. Their replacements may use the reserve on a full disk. */
  #truncated = 0

  constructor(deps: JournalBackendDeps) {
    super({ ...deps, sizes: () => deps.journal })
    this.#deps = deps
    this.#writer = new CommitWriter(deps)
  }

  override get isPoisoned(): boolean {
    return this.#deps.journal.failure !== undefined
  }

  override get undurableFrom(): number {
    return this.#pending.lowestIndex
  }

  override assertUsable(operation: string): void {
    super.assertUsable(operation)
    const { failure } = this.#deps.journal
    if (failure !== undefined) throw new PoisonedError(this.name, operation, failure.cause)
  }

  override canDefer(meta: LogWrites['meta']): boolean {
    return this.#writer.canDefer(meta)
  }

  override stage(writes: LogWrites, operation: string, durability: Durability): void {
    const { journal, content } = this.#deps
    this.#writer.begin(operation, durability)
    const change = content.onlyAppends(writes)
      ? undefined
      : this.#writer.prepareChange(writes, operation, durability)
    let encoded: Uint8Array | undefined
    let parts: readonly RecordPart[]
    try {
      encoded = change && encodeChange(change)
      parts = splitIntoRecords(writes.runs, encoded?.length ?? 0)
      this.#reserveSpace(parts, writes, change, operation, durability)
    } catch (error) {
      this.#writer.removeValueFiles(change?.meta)
      throw error
    }
    try {
      this.#pending.add(journal.group, firstChangedIndex(content.bounds, writes))
      if (change === undefined) content.moveTo(writes.bounds)
      else this.#free(content.change(change))
      for (let position = 0; position < parts.length; position++) {
        const part = parts[position] as RecordPart
        const role = position === parts.length - 1 ? 'last' : 'part'
        const offset = journal.add(part.bodyBytes, role, (image, at) =>
          writePart(image, at, part, position === 0 ? encoded : undefined),
        )
        content.addEntries(journal.sequence, offset, part.bodyBytes, part.from, part.count)
      }
      assert((content.entries.ranges.at(-1)?.to ?? 0) <= writes.bounds.end, 'no entry lies beyond the end')
    } catch (cause) {
      throw this.#writer.poison(cause, operation)
    }
  }

  override flushSync(operation: string): void {
    this.#writer.flushSync(operation)
  }

  override flush(): Promise<void> {
    return this.#deps.journal.flush()
  }

  override finishFlush(operation: string, failure?: FlushFailure): void {
    this.#writer.finishFlush(operation, failure)
  }

  releaseHolds(): void {
    this.#deps.journal.failpoints.releaseHolds()
  }

  override stats(): BackendStats {
    return { ...super.stats(), longestWaitMs: this.#deps.journal.longestWaitMs }
  }

  override end(mode: 'close' | 'abort'): void {
    if (this.isEnded) return
    this.isEnded = true
    if (mode === 'abort' || this.isPoisoned) {
      this.#deps.journal.abort()
      return
    }
    try {
      this.#deps.journal.close()
    } catch (cause) {
      throw this.#writer.failInDoubt(cause, 'close')
    }
  }

  #reserveSpace(
    parts: readonly RecordPart[],
    { truncateFrom, runs }: LogWrites,
    change: LogChange | undefined,
    operation: string,
    durability: Durability,
  ): void {
    const { journal, content } = this.#deps
    let added = 0
    for (const { entries } of runs) added += entries.length
    let bytes = 0
    for (const { bodyBytes } of parts) bytes += recordBytes(bodyBytes)
    const truncated = this.#truncated + Math.max(0, content.bounds.end - truncateFrom)
    const priority = added === 0 ? 'essential' : added <= truncated ? 'replacement' : 'normal'
    const previousTail = journal.sequence
    try {
      const reserveBytes = requiredReserveBytes(content, change?.meta, runs.length, priority)
      const indexBytes = added === 0 ? 0 : parts.length * indexRowBytes
      journal.reserveSpace({ bytes, indexBytes, priority, reserveBytes, durability })
    } catch (cause) {
      throw this.#writer.toWriteError(cause, operation)
    }
    if (journal.sequence !== previousTail) {
      content.resetReadCursor()
      if (!content.entries.sequences.has(previousTail)) journal.free(previousTail)
    }
    this.#writer.hitAndPoisonIfInDoubt('log.commit.inside', operation)
    this.#truncated = Math.max(0, truncated - added)
  }

  #free({ sequences, files }: ObsoleteFiles): void {
    for (const sequence of sequences) this.#deps.journal.free(sequence)
    this.#writer.removeWhenDurable(files)
  }
}
