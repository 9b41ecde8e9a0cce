/**
 * A slotted page of rows in key order, stored in one buffer outside the V8 heap. Rows are encoded by
 * `row-codec.ts` and packed from the start of the buffer. A table of u16 row offsets grows down from the end.
 *
 * Parameters named `text` are keys as Latin-1 strings, with one character per byte.
 */
import { compareKeyAt, rowAt, rowBytes, rowEnd, rowHeaderBytes, writeRow } from '../commands/row-codec.ts'
import type { Row } from '../commands/values.ts'

/** Regular page size. A larger row gets a dedicated page sized to fit. */
export const pageBytes: number = 32 * 1024
const offsetBytes = 2
/** Space that a row occupies in addition to its key and value. */
export const overheadBytes: number = rowHeaderBytes + offsetBytes

/** Returns the space that `row` occupies in a page, including its offset table entry. */
export function rowFootprint(row: Row): number {
  return rowBytes(row) + offsetBytes
}

export class RowPage {
  /** Number of branches that reference this page. A shared page must not be modified. */
  refCount = 1
  readonly #buffer: Uint8Array
  /** A u16 view of the buffer, for the offset table. */
  readonly #table: Uint16Array
  #count = 0
  /** Offset of the end of the last row. */
  #end = 0

  constructor(size: number) {
    this.#table = new Uint16Array(Math.ceil(size / offsetBytes))
    this.#buffer = new Uint8Array(this.#table.buffer)
  }

  get count(): number {
    return this.#count
  }

  /** The encoded rows. Valid until the page changes. */
  get bytes(): Uint8Array {
    return this.#buffer.subarray(0, this.#end)
  }

  get usedBytes(): number {
    return this.#end + this.#count * offsetBytes
  }

  /** Whether the page has the regular size. Only regular pages are modified or pooled. */
  get isRegular(): boolean {
    return this.#buffer.length === pageBytes
  }

  /** Returns the position of the first key that is >= `text`, and whether it is an exact match. */
  find(text: string): { readonly position: number; readonly isFound: boolean } {
    let low = 0
    let high = this.#count
    // Keys often have long common prefixes, so skip the bytes that `text` shares with both bounds.
    // That is why this search is not a `partitionPoint`.
    let lowPrefixLength = 0
    let highPrefixLength = 0
    while (low < high) {
      const middle = (low + high) >>> 1
      const order = compareKeyAt(
        this.#buffer,
        this.#offset(middle),
        text,
        Math.min(lowPrefixLength, highPrefixLength),
      )
      if (order === 0) return { position: middle, isFound: true }
      if (order < 0) {
        low = middle + 1
        lowPrefixLength = -order - 1
      } else {
        high = middle
        highPrefixLength = order - 1
      }
    }
    return { position: low, isFound: false }
  }

  /** Returns a view of a row, valid until the page changes. Passing its `key` saves an allocation. */
  row(position: number, key?: Uint8Array): Row {
    return rowAt(this.#buffer, this.#offset(position), key)
  }

  /** Returns a view of the encoded rows `[from, to)`, valid until the page changes. */
  slice(from: number, to: number): Uint8Array {
    return this.#buffer.subarray(this.#offset(from), this.#offset(to))
  }

  /** Returns the space that rows `[from, to)` occupy, including their offset table entries. */
  footprint(from: number, to: number): number {
    return this.#offset(to) - this.#offset(from) + (to - from) * offsetBytes
  }

  /** Replaces rows `[from, to)` with `row`, or deletes them. The result must fit in the page. */
  splice(from: number, to: number, row: Row | undefined): void {
    const start = this.#offset(from)
    const rest = this.#offset(to)
    const shiftBytes = start + (row === undefined ? 0 : rowBytes(row)) - rest
    if (shiftBytes !== 0) {
      const rowDelta = (row === undefined ? 0 : 1) - (to - from)
      this.#buffer.copyWithin(rest + shiftBytes, rest, this.#end)
      this.#moveOffsets(to, rowDelta, shiftBytes)
      this.#end += shiftBytes
      this.#count += rowDelta
    }
    if (row === undefined) return
    this.#setOffset(from, start)
    writeRow(this.#buffer, start, row)
  }

  /** Appends encoded rows. They must fit in the page and sort after all existing rows. */
  append(rows: Uint8Array): void {
    const from = this.#end
    this.#buffer.set(rows, from)
    this.#end += rows.length
    for (let at = from; at < this.#end; at = rowEnd(this.#buffer, at)) this.#setOffset(this.#count++, at)
  }

  /** Overwrites this page with the content of `page`, which must have the same size. */
  copyFrom(page: RowPage): void {
    this.#buffer.set(page.#buffer)
    this.#end = page.#end
    this.#count = page.#count
  }

  clear(): void {
    this.#end = 0
    this.#count = 0
  }

  /**
   * Updates the offset table after the rows starting at `from` moved by `positions` slots and `bytes` bytes.
   */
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
}

/** Number of spare pages that trimming keeps: enough for one page split. */
const minSpares = 4

/**
 * A pool of reusable pages. Reuse avoids event loop stalls, because V8 runs a full garbage collection for
 * every 64 MiB of newly allocated off-heap memory.
 */
export class PagePool {
  readonly #spares: RowPage[] = []

  /** Returns a page that contains only `row`. */
  allocate(row: Row): RowPage {
    const page = rowFootprint(row) > pageBytes ? new RowPage(rowFootprint(row)) : this.#acquire()
    page.splice(0, 0, row)
    return page
  }

  /** Returns a page with rows `[from, to)` of `page`. The full range shares `page` instead of copying it. */
  slice(page: RowPage, from: number, to: number): RowPage {
    if (to - from === page.count) {
      page.refCount += 1
      return page
    }
    const copy = this.#acquire()
    copy.append(page.slice(from, to))
    return copy
  }

  /** Returns `page` if it is unshared. Otherwise releases it and returns a private copy. */
  makeWritable(page: RowPage): RowPage {
    if (page.refCount === 1) return page
    page.refCount -= 1
    const copy = this.#acquire()
    copy.copyFrom(page)
    return copy
  }

  release(page: RowPage): void {
    page.refCount -= 1
    if (page.refCount === 0 && page.isRegular) this.#spares.push(page)
  }

  /** Drops spare pages until those above the minimum occupy at most `maxBytes`. */
  trim(maxBytes: number): void {
    while ((this.#spares.length - minSpares) * pageBytes > maxBytes) this.#spares.pop()
  }

  #acquire(): RowPage {
    const page = this.#spares.pop() ?? new RowPage(pageBytes)
    page.refCount = 1
    page.clear()
    return page
  }
}
