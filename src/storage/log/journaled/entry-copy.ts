/** Hands out the entries of a verified record, with one allocation for all of them. */
import assert from 'node:assert/strict'
import { markAsUntransferable } from 'node:worker_threads'
import type { Slab } from '../../../base/codec/index.ts'
import { lengthBytes } from './entry-records.ts'

/** From this size on, an entry owns its memory, as a `Buffer` does. */
const minUnsharedBytes = 4096

/**
 * A copy of consecutive entries. The caller receives views of it, and may change them. So each entry is handed out
 * once, and a second read of it must go back to the record.
 */
export class EntryCopy {
  /** Dropped with its last entry, which may be large, or be transferred by the caller. */
  #copy: DataView | undefined
  #start = 0
  #length: number

  /**
   * @param slab The reader's own, so that a caller who detaches an entry harms no other log.
   * @param at The offset of an entry's length prefix in `bytes`.
   * @param end The end of the last entry to copy. Default: only the first is copied.
   */
  constructor(slab: Slab, bytes: Buffer, at: number, end?: number) {
    this.#length = bytes.readUInt32LE(at)
    const start = at + lengthBytes
    const { buffer, byteOffset, length } = slab.copy(bytes.subarray(start, end ?? start + this.#length))
    // Transferring one entry to a worker would empty the others. A slab is protected in the same way.
    if (this.#length < length && buffer.byteLength === length) markAsUntransferable(buffer)
    this.#copy = new DataView(buffer, byteOffset, length)
  }

  /** False too if the caller has detached an earlier entry, and the rest of the copy with it. */
  get hasNext(): boolean {
    return this.#copy !== undefined && this.#copy.buffer.byteLength > 0
  }

  /** Returns a plain Uint8Array, because `Buffer#slice` unexpectedly shares memory. */
  takeNext(): Uint8Array {
    const copy = this.#copy
    const length = this.#length
    const end = this.#start + length
    assert(copy !== undefined && end <= copy.byteLength, 'the entry lies in a verified record')
    const entry = new Uint8Array(copy.buffer, copy.byteOffset + this.#start, length)
    if (end === copy.byteLength) this.#copy = undefined
    else this.#length = copy.getUint32(end, true)
    this.#start = end + lengthBytes
    return length >= minUnsharedBytes && length < copy.buffer.byteLength ? entry.slice() : entry
  }
}
