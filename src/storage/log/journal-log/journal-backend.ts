/** The writable backend of a journal-backed log. It encodes each commit as one or more journal records. */
import assert from 'node:assert/strict'
import type { FailpointRegistry } from '../../../../failpoints/index.ts'
import {
  classifyWriteFailure,
  type Durability,
  hitLikeSystemCall,
  PoisonedError,
  toInDoubtError,
  toRecoverableError,
  WriteFailedError,
} from '../../../base/index.ts'
import { type Journal, recordBytes } from '../../journal/index.ts'
import { type BackendStats, firstChangedIndex, type LogWrites } from '../backend.ts'
import { encodeChange, isFile, type LogChange, type MetaValue } from './change.ts'
import { ContentBackend, type ContentBackendDeps } from './content-backend.ts'
import { type RecordPart, splitIntoRecords, writePart } from './entry-records.ts'
import type { ObsoleteFiles } from './log-content.ts'
import { fitsReserve, requiredReserveBytes } from './summary-budget.ts'
import { maxInlineBytes } from './value-files.ts'

interface JournalBackendDeps extends Omit<ContentBackendDeps, 'sizes'> {
  readonly journal: Journal
  readonly failpoints: FailpointRegistry | undefined
}

export class JournalBackend extends ContentBackend {
  readonly #deps: JournalBackendDeps
  /** Number of truncated entries not yet replaced. Their replacements may use the reserve on a full disk. */
  #truncated = 0

  constructor(deps: JournalBackendDeps) {
    super({ ...deps, sizes: () => deps.journal })
    this.#deps = deps
  }

  override get isPoisoned(): boolean {
    return this.#deps.journal.failure !== undefined
  }

  override get undurableFrom(): number {
    return this.#deps.journal.lowestPendingIndex
  }

  override assertUsable(operation: string): void {
    super.assertUsable(operation)
    const { failure } = this.#deps.journal
    if (failure !== undefined) throw new PoisonedError(this.name, operation, failure.cause)
  }

  override canDefer(meta: LogWrites['meta']): boolean {
    const { content, journal } = this.#deps
    for (const value of meta.values()) if (value !== undefined && value.length > maxInlineBytes) return false
    return fitsReserve(content, meta, journal.reserveBytes)
  }

  override stage(writes: LogWrites, operation: string, durability: Durability): void {
    const { journal, content } = this.#deps
    if (durability === 'blocking') journal.failpoints.assertCanBlock()
    this.#hitAndPoisonIfInDoubt('log.commit.before', operation)
    const change = content.onlyAppends(writes)
      ? undefined
      : this.#prepareChange(writes, operation, durability)
    const encoded = change && encodeChange(change)
    const parts = splitIntoRecords(writes.runs, encoded?.length ?? 0)
    try {
      this.#reserveSpace(parts, writes, change, operation, durability)
    } catch (error) {
      this.#removeValueFiles(change?.meta)
      throw error
    }
    journal.trackIndex(firstChangedIndex(content.bounds, writes))
    if (change === undefined) content.moveTo(writes.bounds)
    else this.#free(content.change(change))
    for (let position = 0; position < parts.length; position++) {
      const part = parts[position] as RecordPart
      const role = position === parts.length - 1 ? 'last' : 'part'
      const offset = journal.add(part.bodyBytes, role, (image, at) =>
        writePart(image, at, part, position === 0 ? encoded : undefined),
      )
      content.addEntries(journal.sequence, offset, part.bodyBytes, part.from, part.end - part.start)
    }
    assert((content.entries.ranges.at(-1)?.to ?? 0) <= writes.bounds.end, 'no entry lies beyond the end')
  }

  override flushSync(operation: string): void {
    this.#deps.journal.failpoints.assertCanBlock()
    try {
      this.#deps.journal.allocatePendingSync()
    } catch (cause) {
      throw this.#toWriteError(cause, operation)
    }
    try {
      this.#deps.journal.flushSync()
      hitLikeSystemCall(this.#deps.failpoints, 'log.commit.after')
    } catch (cause) {
      throw this.#failInDoubt(cause, operation)
    }
  }

  override async flush(operation: string): Promise<void> {
    try {
      await this.#deps.journal.flush()
      hitLikeSystemCall(this.#deps.failpoints, 'log.commit.after')
    } catch (cause) {
      throw this.#failInDoubt(cause, operation)
    }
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
      throw this.#failInDoubt(cause, 'close')
    }
  }

  /** Builds the commit's change, in which large metadata values refer to their own files. */
  #prepareChange(
    { bounds, truncateFrom, meta }: LogWrites,
    operation: string,
    durability: Durability,
  ): LogChange {
    const stored = new Map<string, MetaValue | undefined>()
    try {
      for (const [key, value] of meta) stored.set(key, value && this.#storeValue(key, value, durability))
    } catch (error) {
      this.#removeValueFiles(stored)
      throw this.#toWriteError(error, operation)
    }
    return { bounds, truncateFrom, meta: stored }
  }

  #storeValue(key: string, value: Uint8Array, durability: Durability): MetaValue {
    if (value.length <= maxInlineBytes) return new Uint8Array(value)
    const { values, content, journal } = this.#deps
    // A purge rewrites Raft's table of terms, which can be large. So that it works on a full disk, a value
    // that does not grow may be stored inline. In the background, a full disk would be noticed too late.
    const previous = content.meta.get(key)
    const mayBeInline = value.length <= (isFile(previous) ? previous.bytes : (previous?.length ?? 0))
    const isBackground = durability === 'background' && journal.canAllocateLater(value.length)
    if (isBackground && mayBeInline && fitsReserve(content, new Map([[key, value]]), journal.reserveBytes))
      return new Uint8Array(value)
    if (!isBackground) journal.allocatePendingSync()
    const file = values.add(value)
    if (isBackground) {
      journal.require({
        bytes: file.bytes,
        run: () => values.write(file),
        runSync: () => values.writeSync(file),
      })
      return file
    }
    try {
      values.writeSync(file)
      return file
    } catch (error) {
      values.remove(file)
      if (classifyWriteFailure(error)?.reason !== 'no_space' || !mayBeInline) throw error
      return new Uint8Array(value)
    }
  }

  /** Deletes the value files of a rejected commit. */
  #removeValueFiles(meta: LogChange['meta'] | undefined): void {
    for (const value of meta?.values() ?? []) if (isFile(value)) this.#deps.values.remove(value)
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
      journal.reserveSpace({ bytes, priority, reserveBytes, durability })
    } catch (cause) {
      throw this.#toWriteError(cause, operation)
    }
    if (journal.sequence !== previousTail) {
      content.resetReadCursor()
      if (!content.entries.sequences.has(previousTail)) journal.free(previousTail)
    }
    this.#hitAndPoisonIfInDoubt('log.commit.inside', operation)
    this.#truncated = Math.max(0, truncated - added)
  }

  #free({ sequences, files }: ObsoleteFiles): void {
    const { journal, values } = this.#deps
    for (const sequence of sequences) journal.free(sequence)
    for (const file of files) journal.whenDurable(() => values.remove(file))
  }

  #toWriteError(cause: unknown, operation: string): unknown {
    if (this.isPoisoned) return this.#failInDoubt(cause, operation)
    return toRecoverableError({ log: this.name, operation }, cause)
  }

  #failInDoubt(cause: unknown, operation: string): unknown {
    if (classifyWriteFailure(cause) === undefined && !this.isPoisoned) return cause
    this.#deps.journal.fail(cause)
    return toInDoubtError({ log: this.name, operation }, cause)
  }

  /**
   * Evaluates a failpoint before the write. An injected error is classified like a real one, so it may poison
   * the log even though nothing was written.
   */
  #hitAndPoisonIfInDoubt(site: string, operation: string): void {
    try {
      hitLikeSystemCall(this.#deps.failpoints, site)
    } catch (cause) {
      const failure = classifyWriteFailure(cause)
      if (failure === undefined) throw cause
      if (failure.inDoubt) this.#deps.journal.fail(cause)
      throw new WriteFailedError({ log: this.name, operation, cause, ...failure })
    }
  }
}
