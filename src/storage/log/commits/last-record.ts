/** Finds the entries of verified records, for a single log and for a shared journal. */
import { lengthBytes, maxChunkBytes, readLength, skipEntries } from '../packed-entries.ts'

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
export class LastRecord {
  #last: (VerifiedRecord & { readonly range: Range }) | undefined
  /** Holds the bytes of {@link #last}, out of the reach of later reads from the segment. */
  #buffer: Buffer | undefined
  /** An entry of that record, or its end, and the offset of its length prefix. A sequential read continues here. */
  #nextIndex = 0
  #nextOffset = 0

  /**
   * Returns entry `from` of `range`, and the entries below `to` that follow it in its record. The next read may
   * overwrite them.
   * @param fetch Reads and verifies that record. A later read may overwrite the result.
   */
  read(range: Range, from: number, to: number, fetch: () => VerifiedRecord): Uint8Array[] {
    let record = this.#last
    if (record?.range !== range || from < record.from || from >= record.to) {
      const fetched = fetch()
      // A longer record holds one large entry.
      if (fetched.bytes.length > maxChunkBytes) return entriesAt(fetched.bytes, 0, 1)
      record = this.#keep(range, fetched)
    }
    const { bytes } = record
    const count = Math.min(to, record.to, range.to) - from
    const start = from === this.#nextIndex ? this.#nextOffset : skipEntries(bytes, 0, from - record.from)
    this.#nextOffset = skipEntries(bytes, start, count)
    this.#nextIndex = from + count
    return entriesAt(bytes, start, count)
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
}

/** Returns views of the `count` entries from offset `start` of `bytes` on. */
function entriesAt(bytes: Buffer, start: number, count: number): Uint8Array[] {
  const { buffer, byteOffset } = bytes
  const entries: Uint8Array[] = []
  for (let at = start; entries.length < count;) {
    const length = readLength(bytes, at)
    entries.push(new Uint8Array(buffer, byteOffset + at + lengthBytes, length))
    at += lengthBytes + length
  }
  return entries
}
