/** Reads a backend's entries within the log's bounds, so that deferred trims take effect at once. */
import assert from 'node:assert/strict'
import { CompactedError, CorruptionError, UnavailableError } from '../../base/index.ts'
import type { LogBackend } from './backend.ts'
import { compactedIndex, type LogBounds, nextIndex } from './bounds.ts'
import type { LogEntry } from './log-store.ts'

/** Number of indexes fetched per backend call when scanning for holes. */
const holeScanBatchSize = 256

/** Wraps a read that starts at `index` with the read failpoint and error reporting. */
type ReadWrapper = <T>(index: number, body: () => T) => T

/** Copies what it needs from the bytes of an entry, which the next read may overwrite. */
export type EntryCopier<T> = (bytes: Uint8Array) => T

/** Returns a plain `Uint8Array` that is alone in its buffer, so that it can be transferred or cloned. */
export const copyEntry: EntryCopier<Uint8Array> = (bytes) => new Uint8Array(bytes)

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
    const [stored] = this.#runRead(index, () => this.#readStored(index, index + 1, denseFrom))
    return stored && copyEntry(stored)
  }

  /**
   * Returns the entries in `[from, to)`. Stops at `maxBytes`, but always includes the first entry.
   * @throws {CompactedError | UnavailableError} If any entry of the range is absent.
   */
  read<T>(from: number, to: number, maxBytes: number, copy: EntryCopier<T>): T[] {
    if (from >= to) return []
    const missing = this.#firstMissing(from, to)
    if (missing !== undefined) throw this.#missingError(missing)
    const { denseFrom } = this.#bounds()
    return this.#runRead(from, () => {
      const values: T[] = []
      let bytes = 0
      while (from + values.length < to) {
        const stored = this.#readStored(from + values.length, to, denseFrom)
        assert(stored.length > 0, 'an index without a hole has an entry')
        for (const value of stored) {
          bytes += value.length
          const fits = bytes <= maxBytes
          if (fits || values.length === 0) values.push(copy(value))
          if (!fits) return values
        }
      }
      return values
    })
  }

  /** @throws {CompactedError | UnavailableError} If the entry is absent. */
  at(index: number): LogEntry {
    const value = this.get(index)
    if (value === undefined) throw this.#missingError(index)
    return { index, value }
  }

  /** Returns the first index at or above `from` that has an entry, if any. */
  firstPresent(from: number): number | undefined {
    const { first, end } = this.#bounds()
    return this.#presentIndexes(Math.max(from, first), end, 1)[0]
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

  /** Returns the first index in `[from, to)` that has no entry, if any. */
  #firstMissing(from: number, to: number): number | undefined {
    const { first, denseFrom, end } = this.#bounds()
    if (from < first) return from
    const sparseTo = Math.min(to, denseFrom)
    for (let expected = from; expected < sparseTo;) {
      const batch = this.#presentIndexes(expected, sparseTo, holeScanBatchSize)
      if (batch.length === 0) return expected
      for (const index of batch) {
        if (index !== expected) return expected
        expected += 1
      }
    }
    return to > end ? Math.max(from, end) : undefined
  }

  #missingError(index: number): CompactedError | UnavailableError {
    const bounds = this.#bounds()
    const end = nextIndex(bounds)
    const action = `Cannot read entry ${index} of log "${this.#backend.name}"`
    if (index >= end)
      return new UnavailableError(
        { index, lastIndex: end - 1 },
        `${action}: the log ends before index ${end}. Read no further than nextIndex`,
      )
    const firstIndex = this.firstPresent(index) ?? end
    return new CompactedError(
      { index, firstIndex, compactedIndex: compactedIndex(bounds) },
      `${action}: it is trimmed or compacted, and the log continues at index ${firstIndex}. ` +
        'Restore a snapshot that covers the entries in between, or call entries() without a start to skip them',
    )
  }
}
