import { encodeFrame } from '../../../base/codec/index.ts'
import { bytesToInsert, bytesToWrite } from '../../lmdb/index.ts'
import { firstChangedIndex, type LogWrites } from '../backend.ts'
import type { Cursor } from '../cursor.ts'
import { entryKey, metaKey, writeEntryKey } from '../records.ts'

/**
 * The space that any change of a log needs. LMDB copies the paths to the cursor and to the end, in a tree of up
 * to four levels, and may split or merge pages along both.
 */
export const bytesPerBatch: number = 4 * bytesToWrite(0)
/** A larger value takes several adjacent pages. */
const maxBytesInPage = 4000

/** The net effect of the commits that share a transaction. Values are framed, and thereby copied. */
export class Batch {
  cursor: Cursor
  /** The stored entries from this index on are truncated. */
  keptEnd: number
  /** The new entries by index, in ascending order. */
  readonly entries: Map<number, Uint8Array> = new Map()
  /** `undefined` deletes a key. */
  readonly meta: Map<string, Uint8Array | undefined> = new Map()
  /** See `LogBackend.undurableFrom`. */
  undurableFrom: number = Number.POSITIVE_INFINITY

  readonly #salt: number

  /** @param stored The cursor before the first commit. */
  constructor(stored: Cursor, salt: number) {
    this.#salt = salt
    this.cursor = stored
    this.keptEnd = stored.end
  }

  add(writes: LogWrites): this {
    const { cursor, truncateFrom, runs, meta } = writes
    if (truncateFrom < this.cursor.end)
      for (const index of this.entries.keys()) if (index >= truncateFrom) this.entries.delete(index)
    const key = entryKey(0)
    for (const { from, entries } of runs)
      for (const [offset, entry] of entries.entries())
        this.entries.set(from + offset, encodeFrame(writeEntryKey(key, from + offset), entry, this.#salt))
    for (const [name, value] of meta)
      this.meta.set(name, value && encodeFrame(metaKey(name), value, this.#salt))
    this.keptEnd = Math.min(this.keptEnd, truncateFrom)
    this.undurableFrom = Math.min(this.undurableFrom, firstChangedIndex(this.cursor, writes))
    this.cursor = cursor
    return this
  }

  get entryBytes(): number {
    let bytes = 0
    for (const frame of this.entries.values()) bytes += frame.length
    return bytes
  }

  /** Estimates the file space for adding `writes`. */
  estimate({ runs, meta }: LogWrites): { bytes: number; contiguousBytes: number } {
    let bytes = this.undurableFrom === Number.POSITIVE_INFINITY ? bytesPerBatch : 0
    let contiguousBytes = 0
    const add = (length: number, needed: number): void => {
      bytes += needed
      if (length > maxBytesInPage) contiguousBytes += needed
    }
    for (const { entries } of runs) for (const { length } of entries) add(length, bytesToInsert(length))
    for (const value of meta.values()) add(value?.length ?? 0, bytesToWrite(value?.length ?? 0))
    return { bytes, contiguousBytes }
  }
}
