/** A log in a journal, as its owner has it: one record a commit. */
import assert from 'node:assert/strict'
import type { FailpointRegistry } from '../../../failpoints/index.ts'
import type { LogSite } from '../../base/index.ts'
import {
  asCleanRefusal,
  classifyWriteFailure,
  hitSite,
  PoisonedError,
  WriteFailedError,
} from '../../base/index.ts'
import { type Journal, recordBytes } from '../../journal/index.ts'
import type { BackendStats, LogWrites } from '../backend.ts'
import { fitsReserve, requiredReserveBytes } from './baseline-budget.ts'
import { type Change, encodeChange, isFile, type MetaValue } from './change.ts'
import { ContentBackend, type ContentParts } from './content-backend.ts'
import { partsOf, type RecordPart, writePart } from './entry-records.ts'
import type { Replaced } from './log-content.ts'
import { maxInlineBytes } from './value-files.ts'

export interface JournalBackendParts extends Omit<ContentParts, 'sizes'> {
  readonly journal: Journal
  readonly failpoints: FailpointRegistry | undefined
}

export class JournalBackend extends ContentBackend {
  readonly #parts: JournalBackendParts
  /** Entries that were truncated, and whose number may be written again on a full disk. */
  #truncated = 0

  constructor(parts: JournalBackendParts) {
    super({ ...parts, sizes: () => parts.journal })
    this.#parts = parts
  }

  override get isPoisoned(): boolean {
    return this.#parts.journal.failure !== undefined
  }

  override get undurableFrom(): number {
    return this.#parts.journal.lowestMark
  }

  override assertUsable(operation: string): void {
    super.assertUsable(operation)
    const { failure } = this.#parts.journal
    if (failure !== undefined) throw new PoisonedError(this.name, operation, failure.cause)
  }

  override canDefer(meta: LogWrites['meta']): boolean {
    const { content, journal } = this.#parts
    for (const value of meta.values()) if (value !== undefined && value.length > maxInlineBytes) return false
    return fitsReserve(content, meta, journal.reserveBytes)
  }

  override write(writes: LogWrites, operation: string): void {
    const { journal, content } = this.#parts
    this.#hit('log.commit.before', operation)
    const change = content.onlyAppends(writes) ? undefined : this.#changeOf(writes, operation)
    const encoded = change && encodeChange(change)
    const parts = partsOf(writes.runs, encoded?.length ?? 0)
    try {
      this.#makeRoom(parts, writes, change, operation)
    } catch (error) {
      this.#drop(change?.meta)
      throw error
    }
    if (change === undefined) content.moveTo(writes.cursor)
    else this.#free(content.change(change))
    for (let position = 0; position < parts.length; position++) {
      const part = parts[position] as RecordPart
      const role = position === parts.length - 1 ? 'last' : 'part'
      const offset = journal.add(part.bodyBytes, role, (memory, at) =>
        writePart(memory, at, part, position === 0 ? encoded : undefined),
      )
      content.addEntries(journal.sequence, offset, part.from, part.end - part.start)
    }
    assert((content.entries.ranges.at(-1)?.to ?? 0) <= writes.cursor.end, 'no entry lies beyond the end')
    journal.mark(Math.min(writes.truncateFrom, writes.runs[0]?.from ?? writes.truncateFrom))
  }

  override flushSync(operation: string): void {
    try {
      this.#parts.journal.flushSync()
      hitSite(this.#parts.failpoints, 'log.commit.after')
    } catch (cause) {
      throw this.#doubt(cause, operation)
    }
  }

  override async flush(operation: string): Promise<void> {
    try {
      await this.#parts.journal.flush()
      hitSite(this.#parts.failpoints, 'log.commit.after')
    } catch (cause) {
      throw this.#doubt(cause, operation)
    }
  }

  override stats(): BackendStats {
    return { ...super.stats(), longestWaitMs: this.#parts.journal.longestWaitMs }
  }

  override end(how: 'close' | 'abandon'): void {
    if (this.isEnded) return
    this.isEnded = true
    if (how === 'abandon' || this.isPoisoned) {
      this.#parts.journal.abandon()
      return
    }
    try {
      this.#parts.journal.close()
    } catch (cause) {
      throw this.#doubt(cause, 'close')
    }
  }

  /** Large values are in their files when this returns. */
  #changeOf({ cursor, truncateFrom, meta }: LogWrites, operation: string): Change {
    const kept = new Map<string, MetaValue | undefined>()
    try {
      for (const [key, value] of meta) kept.set(key, value && this.#storeValue(key, value))
    } catch (error) {
      this.#drop(kept)
      throw asCleanRefusal({ log: this.name, operation }, error)
    }
    return { cursor, truncateFrom, meta: kept }
  }

  #storeValue(key: string, value: Uint8Array): MetaValue {
    const { values, content } = this.#parts
    try {
      return values.store(value)
    } catch (error) {
      // A purge rewrites Raft's table of terms, which can be large. On a full disk, a value that does not
      // grow is therefore stored inline, if the reserve can hold it.
      const previous = content.meta.get(key)
      const previousBytes = isFile(previous) ? previous.bytes : (previous?.length ?? 0)
      if (classifyWriteFailure(error)?.reason !== 'no_space' || value.length > previousBytes) throw error
      return new Uint8Array(value)
    }
  }

  /** Of a commit that was refused. */
  #drop(meta: Change['meta'] | undefined): void {
    for (const value of meta?.values() ?? []) if (isFile(value)) this.#parts.values.remove(value)
  }

  #makeRoom(
    parts: readonly RecordPart[],
    { truncateFrom, runs }: LogWrites,
    change: Change | undefined,
    operation: string,
  ): void {
    const { journal, content } = this.#parts
    let added = 0
    for (const { entries } of runs) added += entries.length
    let bytes = 0
    for (const { bodyBytes } of parts) bytes += recordBytes(bodyBytes)
    const truncated = this.#truncated + Math.max(0, content.cursor.end - truncateFrom)
    const priority = added === 0 ? 'essential' : added <= truncated ? 'replacement' : 'normal'
    const previousTail = journal.sequence
    try {
      journal.makeRoom(bytes, priority, requiredReserveBytes(content, change?.meta, priority === 'normal'))
    } catch (cause) {
      throw this.isPoisoned
        ? this.#doubt(cause, operation)
        : asCleanRefusal({ log: this.name, operation }, cause)
    }
    if (journal.sequence !== previousTail) {
      content.forgetPlace()
      if (!content.entries.sequences.has(previousTail)) journal.free(previousTail)
    }
    this.#hit('log.commit.inside', operation)
    this.#truncated = Math.max(0, truncated - added)
  }

  #free({ sequences, files }: Replaced): void {
    const { journal, values } = this.#parts
    for (const sequence of sequences) journal.free(sequence)
    for (const file of files) journal.whenDurable(() => values.remove(file))
  }

  #doubt(cause: unknown, operation: string): unknown {
    const failure = classifyWriteFailure(cause)
    if (failure === undefined && !this.isPoisoned) return cause
    this.#parts.journal.fail(cause)
    return new WriteFailedError({
      log: this.name,
      operation,
      cause,
      reason: failure?.reason ?? 'other',
      inDoubt: true,
    })
  }

  /** A failure that is asked for before anything was written is one of the disk: in doubt where the disk's own would be. */
  #hit(site: LogSite, operation: string): void {
    try {
      hitSite(this.#parts.failpoints, site)
    } catch (cause) {
      const failure = classifyWriteFailure(cause)
      if (failure === undefined) throw cause
      if (failure.inDoubt) this.#parts.journal.fail(cause)
      throw new WriteFailedError({ log: this.name, operation, cause, ...failure })
    }
  }
}
