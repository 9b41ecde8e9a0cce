/** Hands out the entries of verified records, for a single log and for a shared journal. */
import { markAsUntransferable } from 'node:worker_threads'
import { Slab } from '../../../base/codec/index.ts'
import { lengthBytes, maxChunkBytes, readLength, skipEntries } from '../packed-entries.ts'

/** From this size on, an entry owns its memory, as a `Buffer` does. */
const minUnsharedBytes = 4096

/** The entries `[from, to)` of a record. `bytes` starts with the length prefix of the first. */
export interface VerifiedRecord {
  readonly from: number
  readonly to: number
  readonly bytes: Buffer
}

/**
 * Consecutive entries below `to`. A replaced suffix gets a new range object, so a record that is kept for the
 * same object is never outdated.
 */
interface Range {
  readonly to: number
}

/** Keeps the record that was read last, so that it is fetched and verified once, however its entries are requested. */
export class EntryCopier {
  /** Each store has its own, so that a caller who detaches an entry harms no other. */
  readonly #slab = new Slab()
  #last: (VerifiedRecord & { readonly range: Range }) | undefined
  /** Holds the bytes of {@link #last}, out of the reach of callers and of later reads. */
  #buffer: Buffer | undefined
  /** An entry of that record, or its end, and the offset of its length prefix. A sequential read continues here. */
  #nextIndex = 0
  #nextOffset = 0

  /**
   * Returns copies of entry `from` of `range`, and of the entries below `to` that follow it in its record.
   * @param fetch Reads and verifies that record. A later read may overwrite the result.
   */
  read(range: Range, from: number, to: number, fetch: () => VerifiedRecord): Uint8Array[] {
    let record = this.#last
    if (record?.range !== range || from < record.from || from >= record.to) {
      const fetched = fetch()
      // A longer record holds one large entry.
      if (fetched.bytes.length > maxChunkBytes) return this.#copy(fetched.bytes, 0, fetched.bytes.length, 1)
      record = this.#keep(range, fetched)
    }
    const { bytes } = record
    const count = Math.min(to, record.to, range.to) - from
    const start = from === this.#nextIndex ? this.#nextOffset : skipEntries(bytes, 0, from - record.from)
    this.#nextOffset = skipEntries(bytes, start, count)
    this.#nextIndex = from + count
    return this.#copy(bytes, start, this.#nextOffset, count)
  }

  /** Drops the record and its memory. */
  clear(): void {
    this.#last = undefined
    this.#buffer = undefined
  }

  #keep(range: Range, { from, to, bytes }: VerifiedRecord): VerifiedRecord & { readonly range: Range } {
    this.#buffer ??= Buffer.allocUnsafeSlow(maxChunkBytes)
    this.#buffer.set(bytes)
    this.#last = { range, from, to, bytes: this.#buffer }
    this.#nextIndex = from
    this.#nextOffset = 0
    return this.#last
  }

  /**
   * Copies the `count` entries in `[start, end)` of `bytes` with one allocation. Returns plain Uint8Arrays, because
   * `Buffer#slice` unexpectedly shares memory.
   */
  #copy(bytes: Buffer, start: number, end: number, count: number): Uint8Array[] {
    const {
      buffer,
      byteOffset,
      length: copyBytes,
    } = this.#slab.copy(bytes.subarray(start + lengthBytes, end))
    const { byteLength } = buffer
    // Transferring one entry to a worker would empty the others. A slab is protected in the same way.
    if (count > 1 && byteLength === copyBytes) markAsUntransferable(buffer)
    const entries: Uint8Array[] = []
    for (let at = 0; entries.length < count; ) {
      const length = readLength(bytes, start + at)
      const entry = new Uint8Array(buffer, byteOffset + at, length)
      entries.push(length >= minUnsharedBytes && length < byteLength ? entry.slice() : entry)
      at += lengthBytes + length
    }
    return entries
  }
}
