/**
 * The reads of a log in a journal. A view uses this backend directly, and so refuses every write.
 * `JournalBackend` and `SharedBackend` extend it with their writes.
 */

import { compareBytes } from '../../../base/codec/index.ts'
import { knownFreeBytes, type Path } from '../../../base/files/index.ts'
import type { DiscardedTail, Durability } from '../../../base/index.ts'
import { ClosedError, partitionPoint } from '../../../base/index.ts'
import {
  type BackendStats,
  type FlushFailure,
  type LogBackend,
  type LogWrites,
  viewWriteError,
} from '../backend.ts'
import type { LogBounds } from '../bounds.ts'
import type { AuditFinding } from '../log-store.ts'
import type { MetaValue } from './change.ts'
import type { ValueFiles } from './value-files.ts'

/** What a log holds. */
export interface ReadableContent {
  readonly bounds: LogBounds
  readonly meta: ReadonlyMap<string, MetaValue>
  /** The indexes `[from, to)` that have an entry, in ascending order. */
  readonly ranges: readonly { readonly from: number; readonly to: number }[]
  /** See `LogBackend.entriesFrom`. */
  entriesFrom(index: number, to: number): Uint8Array[]
}

export interface ReadingBackendDeps {
  readonly name: string
  readonly id: string
  readonly directory: Path
  readonly content: ReadableContent
  readonly values: ValueFiles
  readonly discardedTail?: DiscardedTail | undefined
  /** See `LogBackend.unprovenFrom`. */
  readonly unprovenFrom?: number | undefined
  /** Called when the backend is closed. */
  readonly release?: () => void
  readonly sizes: () => { readonly fileBytes: number; readonly usedBytes: number }
}

export class ReadingBackend implements LogBackend {
  readonly name: string
  readonly id: string
  readonly #deps: ReadingBackendDeps
  protected isEnded = false

  constructor(deps: ReadingBackendDeps) {
    this.name = deps.name
    this.id = deps.id
    this.#deps = deps
  }

  get isPoisoned(): boolean {
    return false
  }

  get undurableFrom(): number {
    return Number.POSITIVE_INFINITY
  }

  get unprovenFrom(): number | undefined {
    return this.#deps.unprovenFrom
  }

  get discardedTail(): DiscardedTail | undefined {
    return this.#deps.discardedTail
  }

  canDefer(_meta: LogWrites['meta']): boolean {
    return false
  }

  assertUsable(operation: string): void {
    if (this.isEnded) throw new ClosedError('store', this.name, { operation })
  }

  loadBounds(): LogBounds {
    return this.#deps.content.bounds
  }

  entriesFrom(index: number, to: number): Uint8Array[] {
    return this.#deps.content.entriesFrom(index, to)
  }

  storedIndexes(from: number, to: number, limit: number): number[] {
    const { ranges } = this.#deps.content
    const indexes: number[] = []
    for (let at = partitionPoint(ranges, (range) => range.to <= from); indexes.length < limit; at++) {
      const range = ranges[at]
      if (range === undefined || range.from >= to) break
      const end = Math.min(range.to, to)
      for (let index = Math.max(range.from, from); index < end && indexes.length < limit; index++)
        indexes.push(index)
    }
    return indexes
  }

  lastStoredIndex(): number | undefined {
    const last = this.#deps.content.ranges.at(-1)
    return last && last.to - 1
  }

  meta(key: string): Uint8Array | undefined {
    const value = this.#deps.content.meta.get(key)
    return value && this.#deps.values.read(key, value)
  }

  metaKeys(): string[] {
    return [...this.#deps.content.meta.keys()].sort((a, b) => compareBytes(Buffer.from(a), Buffer.from(b)))
  }

  stage(_writes: LogWrites, operation: string, _durability: Durability): void {
    throw viewWriteError(this.name, operation)
  }

  flushSync(_operation: string): void {}

  async flush(): Promise<void> {}

  finishFlush(_operation: string, _failure?: FlushFailure): void {}

  auditKeys(): AuditFinding[] {
    return []
  }

  stats(): BackendStats {
    const { fileBytes, usedBytes } = this.#deps.sizes()
    return {
      sizeBytes: fileBytes,
      usedBytes,
      mapSizeBytes: undefined,
      filesystemAvailBytes: knownFreeBytes(this.#deps.directory),
      openReadTransactions: undefined,
    }
  }

  end(_mode: 'close' | 'abort'): void {
    this.isEnded = true
    this.#deps.release?.()
  }
}
