import { encodeFrame } from '../../../base/codec/index.ts'
import {
  bytesPerRange,
  bytesToInsert,
  bytesToWrite,
  entryKey,
  metaKey,
  writeEntryKey,
} from '../../lmdb/index.ts'
import { firstChangedIndex, type LogWrites } from '../backend.ts'
import type { LogBounds } from '../bounds.ts'

/** Splitting a value into chunks adds their keys, and the unused ends of their pages. */
const chunkOverhead = 1 + 1 / 16

/** The net effect of the commits that share a transaction. Values are framed, and thereby copied. */
export class Batch {
  bounds: LogBounds
  /** The stored entries from this index on are truncated. */
  keptEnd: number
  /** The new entries by index, in ascending order. */
  readonly entries: Map<number, Uint8Array> = new Map()
  /** `undefined` deletes a key. */
  readonly meta: Map<string, Uint8Array | undefined> = new Map()
  /** See `LogBackend.undurableFrom`. */
  undurableFrom: number = Number.POSITIVE_INFINITY

  readonly #salt: number

  /** @param stored The bounds before the first commit. */
  constructor(stored: LogBounds, salt: number) {
    this.#salt = salt
    this.bounds = stored
    this.keptEnd = stored.end
  }

  add(writes: LogWrites): this {
    const { bounds, truncateFrom, runs, meta } = writes
    if (truncateFrom < this.bounds.end)
      for (const index of this.entries.keys()) if (index >= truncateFrom) this.entries.delete(index)
    const key = entryKey(0)
    for (const { from, entries } of runs) {
      let index = from
      entries.forEach((bytes, start, end) => {
        this.entries.set(
          index,
          encodeFrame(writeEntryKey(key, index), bytes.subarray(start, end), this.#salt),
        )
        index += 1
      })
    }
    for (const [name, value] of meta)
      this.meta.set(name, value && encodeFrame(metaKey(name), value, this.#salt))
    this.keptEnd = Math.min(this.keptEnd, truncateFrom)
    this.undurableFrom = Math.min(this.undurableFrom, firstChangedIndex(this.bounds, writes))
    this.bounds = bounds
    return this
  }

  /** Estimates the file space for adding `writes`. */
  bytesToAdd({ runs, meta }: LogWrites): number {
    let bytes = this.undurableFrom === Number.POSITIVE_INFINITY ? bytesPerRange : 0
    for (const { entries } of runs)
      entries.forEach((_, start, end) => {
        bytes += bytesToInsert((end - start) * chunkOverhead)
      })
    for (const value of meta.values()) bytes += bytesToWrite((value?.length ?? 0) * chunkOverhead)
    return bytes
  }
}
