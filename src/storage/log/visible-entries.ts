/** Reads a backend's entries within the log's bounds, so that deferred trims take effect at once. */
import assert from 'node:assert/strict'
import { CorruptionError } from '../../base/index.ts'
import type { LogBackend } from './backend.ts'
import type { LogBounds } from './bounds.ts'
import type { LogEntry } from './log-store.ts'

/** Number of indexes fetched per backend call when scanning for holes. */
const holeScanBatchSize = 256

/** Wraps a read that starts at `index` with the read failpoint and error reporting. */
type ReadWrapper = <T>(index: number, body: () => T) => T

export class VisibleEntries {
  readonly #backend: LogBackend
  /** Returns the current bounds. */
  readonly #bounds: () => LogBounds
  readonly #runRead: ReadWrapper

  constructor(backend: LogBackend, bounds: () => LogBounds, runRead: ReadWrapper) {
    this.#backend = backend
    this.#bounds = bounds
    this.#runRead = runRead
  }

  /** @throws {CorruptionError} If the entry is corrupt, or is missing from the dense range. */
  get(index: number): Uint8Array | undefined {
    const { first, denseFrom, end } = this.#bounds()
    if (index < first || index >= end) return undefined
    return this.#runRead(index, () => this.#readStored(index, index + 1, denseFrom)[0])
  }

  /**
   * Returns the entries in `[from, to)`, or an empty array if any is absent. Stops at `maxBytes`, but always
   * includes the first entry.
   */
  read(from: number, to: number, maxBytes: number): Uint8Array[] {
    const { first, denseFrom, end } = this.#bounds()
    if (from >= to || from < first || to > end || this.#hasHole(from, to)) return []
    return this.#runRead(from, () => {
      const values: Uint8Array[] = []
      let bytes = 0
      while (from + values.length < to) {
        const stored = this.#readStored(from + values.length, to, denseFrom)
        assert(stored.length > 0, 'an index without a hole has an entry')
        for (const value of stored) {
          bytes += value.length
          const fits = bytes <= maxBytes
          if (fits || values.length === 0) values.push(value)
          if (!fits) return values
        }
      }
      return values
    })
  }

  /** Returns the first entry in `[from, to)`, if any. */
  next(from: number, to: number): LogEntry | undefined {
    const { first, end } = this.#bounds()
    const [index] = this.#presentIndexes(Math.max(from, first), Math.min(to, end), 1)
    if (index === undefined) return undefined
    const value = this.get(index)
    return value && { index, value }
  }

  count(): number {
    const { first, denseFrom, end } = this.#bounds()
    const sparse =
      first < denseFrom ? this.#backend.storedIndexes(first, denseFrom, Number.MAX_SAFE_INTEGER) : []
    return end - denseFrom + sparse.length
  }

  #readStored(index: number, to: number, denseFrom: number): Uint8Array[] {
    const values = this.#backend.entriesFrom(index, to)
    if (values.length > 0 || index < denseFrom) return values
    const detail = `entry ${index} is missing between ${denseFrom} and ${this.#bounds().end}`
    throw new CorruptionError({ log: this.#backend.name, index }, detail)
  }

  /**
   * Returns the first `limit` indexes in `[from, to)` that have an entry. The range must lie within the log.
   */
  #presentIndexes(from: number, to: number, limit: number): number[] {
    if (from >= to) return []
    const { denseFrom } = this.#bounds()
    const indexes = from < denseFrom ? this.#backend.storedIndexes(from, Math.min(to, denseFrom), limit) : []
    for (let index = Math.max(from, denseFrom); index < to && indexes.length < limit; index++)
      indexes.push(index)
    return indexes
  }

  #hasHole(from: number, to: number): boolean {
    const sparseTo = Math.min(to, this.#bounds().denseFrom)
    let expected = from
    while (expected < sparseTo) {
      const batch = this.#presentIndexes(expected, sparseTo, holeScanBatchSize)
      if (batch.length === 0) return true
      for (const index of batch) if (index !== expected++) return true
    }
    return false
  }
}
