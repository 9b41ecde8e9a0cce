/**
 * Rows in the order of their keys, in one piece of memory outside V8's heap. They lie one behind the other from its beginning, as
 * `row-codec.ts` encodes them. A table of where each begins, a u16 for each, grows down from its end.
 *
 * A key's text is a string with one character for each byte: see `textOfKey`.
 */
import { compareKeyAt, rowAt, rowBytes, rowEnd, rowHeaderBytes, writeRow } from '../core/row-codec.ts'
import type { Row } from '../core/values.ts'

/** A longer row has a page to itself, of its own size. */
export const pageBytes: number = 32 * 1024
const offsetBytes = 2
/** Bytes of a page that a row takes beside its key and value. */
export const overheadBytes: number = rowHeaderBytes + offsetBytes
const noMemory = new Uint8Array()
const noTable = new Uint16Array()

/** Bytes of a page that `row` takes. */
export function roomFor(row: Row): number {
  return rowBytes(row) + offsetBytes
}

export class RowPage {
  /** How many branches refer to it. It must not change while there are several. */
  users = 1
  #memory = noMemory
  /** The same memory, for the offsets at its end. */
  #table = noTable
  #count = 0
  /** Of the last row. */
  #end = 0
  #read: (() => Uint8Array) | undefined

  constructor(size: number) {
    if (size > 0) this.#allocate(size)
  }

  /** A page that takes no memory until {@link load}. `read` returns the {@link bytes} that it had. */
  static unread(read: () => Uint8Array): RowPage {
    const page = new RowPage(0)
    page.#read = read
    return page
  }

  get count(): number {
    return this.#count
  }

  /** The encoded rows. Valid until the page changes. */
  get bytes(): Uint8Array {
    return this.#memory.subarray(0, this.#end)
  }

  get usedBytes(): number {
    return this.#end + this.#count * offsetBytes
  }

  /** Whether it is in memory and has the usual size. Only such a page is changed, or used again. */
  get isRegular(): boolean {
    return this.#memory.length === pageBytes
  }

  /** Reads it, unless it is in memory. If that throws, the next call tries again. */
  load(): this {
    if (this.#read === undefined) return this
    const bytes = this.#read()
    this.#read = undefined
    this.#allocate(Math.max(pageBytes, bytes.length + offsetBytes))
    this.append(bytes)
    return this
  }

  /** The position of the first row whose key is not below `text`, and whether that row has this key. */
  find(text: string): { readonly position: number; readonly isFound: boolean } {
    let low = 0
    let high = this.#count
    // Keys often have a long prefix. The bytes that `text` shares with both bounds are not compared again.
    let sameAsLow = 0
    let sameAsHigh = 0
    while (low < high) {
      const middle = (low + high) >>> 1
      const order = compareKeyAt(this.#memory, this.#offset(middle), text, Math.min(sameAsLow, sameAsHigh))
      if (order === 0) return { position: middle, isFound: true }
      if (order < 0) {
        low = middle + 1
        sameAsLow = -order - 1
      } else {
        high = middle
        sameAsHigh = order - 1
      }
    }
    return { position: low, isFound: false }
  }

  /** Valid until the page changes. `key`: the row's key, if the caller has it. */
  row(position: number, key?: Uint8Array): Row {
    return rowAt(this.#memory, this.#offset(position), key)
  }

  /** The encoded rows from position `from` to `to`. Valid until the page changes. */
  slice(from: number, to: number): Uint8Array {
    return this.#memory.subarray(this.#offset(from), this.#offset(to))
  }

  /** Bytes of the page that the rows from position `from` to `to` take. */
  roomOf(from: number, to: number): number {
    return this.#offset(to) - this.#offset(from) + (to - from) * offsetBytes
  }

  /** Replaces the rows from position `from` to `to` with `row`, or with nothing. There must be room. */
  splice(from: number, to: number, row: Row | undefined): void {
    const start = this.#offset(from)
    const rest = this.#offset(to)
    const shiftBytes = start + (row === undefined ? 0 : rowBytes(row)) - rest
    if (shiftBytes !== 0) {
      const moreRows = (row === undefined ? 0 : 1) - (to - from)
      this.#memory.copyWithin(rest + shiftBytes, rest, this.#end)
      this.#moveOffsets(to, moreRows, shiftBytes)
      this.#end += shiftBytes
      this.#count += moreRows
    }
    if (row === undefined) return
    this.#setOffset(from, start)
    writeRow(this.#memory, start, row)
  }

  /** Adds encoded rows whose keys are above all that it has. There must be room. */
  append(rows: Uint8Array): void {
    const from = this.#end
    this.#memory.set(rows, from)
    this.#end += rows.length
    for (let at = from; at < this.#end; at = rowEnd(this.#memory, at)) this.#setOffset(this.#count++, at)
  }

  /** Takes on the rows of `page`, which has the same size. */
  copyFrom(page: RowPage): void {
    this.#memory.set(page.#memory)
    this.#end = page.#end
    this.#count = page.#count
  }

  clear(): void {
    this.#end = 0
    this.#count = 0
  }

  /** The rows from position `from` on have moved by so many positions, and so many bytes. */
  #moveOffsets(from: number, positions: number, bytes: number): void {
    const table = this.#table
    const low = table.length - this.#count
    const high = table.length - from
    for (let at = low; at < high; at++) table[at] = (table[at] as number) + bytes
    table.copyWithin(low - positions, low, high)
  }

  #offset(position: number): number {
    return position === this.#count ? this.#end : (this.#table[this.#table.length - 1 - position] as number)
  }

  #setOffset(position: number, offset: number): void {
    this.#table[this.#table.length - 1 - position] = offset
  }

  #allocate(size: number): void {
    this.#table = new Uint16Array(Math.ceil(size / offsetBytes))
    this.#memory = new Uint8Array(this.#table.buffer)
  }
}
