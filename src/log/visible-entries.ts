/** The entries of a backend, as far as the cursor shows them. */
import assert from 'node:assert/strict'
import { CorruptionError } from '../base/index.ts'
import type { LogBackend } from './backend.ts'
import type { Cursor } from './cursor.ts'
import type { LogEntry } from './log-store.ts'

/** How many indexes a look for holes asks the backend for at a time. */
const lookStep = 256

/** Runs `body`, which reads the entries from `index` on, with what surrounds every read. */
export type Reading = <T>(index: number, body: () => T) => T

export class VisibleEntries {
  readonly #backend: LogBackend
  /** Moves with every write. */
  readonly #cursor: () => Cursor
  readonly #reading: Reading

  constructor(backend: LogBackend, cursor: () => Cursor, reading: Reading) {
    this.#backend = backend
    this.#cursor = cursor
    this.#reading = reading
  }

  /** @throws {CorruptionError} it is not what was written, or is missing where one must be */
  get(index: number): Uint8Array | undefined {
    const { first, denseFrom, end } = this.#cursor()
    if (index < first || index >= end) return undefined
    return this.#reading(index, () => this.#stored(index, denseFrom))
  }

  /** The entries of `[from, to)`, up to `maxBytes` of them but one at least; none when any is missing. */
  read(from: number, to: number, maxBytes: number): Uint8Array[] {
    const { first, denseFrom, end } = this.#cursor()
    if (from >= to || from < first || to > end || this.#hasHole(from, to)) return []
    return this.#reading(from, () => {
      const values: Uint8Array[] = []
      let bytes = 0
      for (let index = from; index < to; index++) {
        const value = this.#stored(index, denseFrom)
        assert(value !== undefined, 'an index without a hole has an entry')
        bytes += value.length
        if (bytes > maxBytes && values.length > 0) break
        values.push(value)
      }
      return values
    })
  }

  /** The first entry there is in `[from, to)`. */
  next(from: number, to: number): LogEntry | undefined {
    const { first, end } = this.#cursor()
    const [index] = this.#present(Math.max(from, first), Math.min(to, end), 1)
    if (index === undefined) return undefined
    const value = this.get(index)
    return value && { index, value }
  }

  count(): number {
    const { first, denseFrom, end } = this.#cursor()
    const sparse =
      first < denseFrom ? this.#backend.storedIndexes(first, denseFrom, Number.MAX_SAFE_INTEGER) : []
    return end - denseFrom + sparse.length
  }

  #stored(index: number, denseFrom: number): Uint8Array | undefined {
    const value = this.#backend.entry(index)
    if (value !== undefined || index < denseFrom) return value
    const what = `entry ${index} is missing between ${denseFrom} and ${this.#cursor().end}`
    throw new CorruptionError({ log: this.#backend.name, index }, what)
  }

  /** The first `limit` indexes of `[from, to)`, which lies inside the log, that hold an entry. */
  #present(from: number, to: number, limit: number): number[] {
    if (from >= to) return []
    const { denseFrom } = this.#cursor()
    const indexes = from < denseFrom ? this.#backend.storedIndexes(from, Math.min(to, denseFrom), limit) : []
    for (let index = Math.max(from, denseFrom); index < to && indexes.length < limit; index++)
      indexes.push(index)
    return indexes
  }

  #hasHole(from: number, to: number): boolean {
    const sparseTo = Math.min(to, this.#cursor().denseFrom)
    let expected = from
    while (expected < sparseTo) {
      const step = this.#present(expected, sparseTo, lookStep)
      if (step.length === 0) return true
      for (const index of step) if (index !== expected++) return true
    }
    return false
  }
}
