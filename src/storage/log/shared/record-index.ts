/**
 * The locations of one log's live records, in the order of their entries.
 *
 * A node can have millions of records, so each is a row of numbers instead of an object. Rows are kept in small
 * blocks. Adding or removing one at either end therefore never copies the others, and frees its memory at once.
 */

/** The record that holds the live entries `[from, to)` of a log. It is a copy of a row. */
export interface EntryRecord {
  readonly from: number
  readonly to: number
  /** The number of its segment. */
  readonly sequence: number
  readonly offset: number
  /** The size of the whole record. */
  readonly bytes: number
  /**
   * The size that the record would have if it were rewritten with only its live entries. After a partial
   * trim, this is an estimate that assumes entries of equal size. An error in it cannot lose data: it only
   * guides rewriting, and a segment is freed only when its `liveRecords` reaches 0.
   */
  readonly liveBytes: number
}

/** The offset of each field in a row. `from` is a 64-bit float, and the others are 32-bit integers. */
const fields = { from: 0, count: 8, sequence: 12, offset: 16, bytes: 20, liveBytes: 24 } as const
const rowBytes = 28
const rowsPerBlock = 64

const blockOf = (row: number): number => Math.floor(row / rowsPerBlock)
const offsetOf = (row: number): number => (row % rowsPerBlock) * rowBytes

export class RecordIndex {
  /** Starts with the block of the first row. */
  readonly #blocks: DataView[] = []
  #firstRow = 0
  #endRow = 0

  /** The rows are `[firstRow, endRow)`. A row keeps its number when others are removed. */
  get firstRow(): number {
    return this.#firstRow
  }

  get endRow(): number {
    return this.#endRow
  }

  get isEmpty(): boolean {
    return this.#firstRow === this.#endRow
  }

  get(row: number): EntryRecord {
    const block = this.#block(row)
    const at = offsetOf(row)
    const from = block.getFloat64(at + fields.from, true)
    return {
      from,
      to: from + block.getUint32(at + fields.count, true),
      sequence: block.getUint32(at + fields.sequence, true),
      offset: block.getUint32(at + fields.offset, true),
      bytes: block.getUint32(at + fields.bytes, true),
      liveBytes: block.getUint32(at + fields.liveBytes, true),
    }
  }

  set(row: number, { from, to, sequence, offset, bytes, liveBytes }: EntryRecord): void {
    const block = this.#block(row)
    const at = offsetOf(row)
    block.setFloat64(at + fields.from, from, true)
    block.setUint32(at + fields.count, to - from, true)
    block.setUint32(at + fields.sequence, sequence, true)
    block.setUint32(at + fields.offset, offset, true)
    block.setUint32(at + fields.bytes, bytes, true)
    block.setUint32(at + fields.liveBytes, liveBytes, true)
  }

  push(record: EntryRecord): void {
    const row = this.#endRow++
    if (row % rowsPerBlock === 0) this.#blocks.push(new DataView(new ArrayBuffer(rowsPerBlock * rowBytes)))
    this.set(row, record)
  }

  removeBefore(row: number): void {
    const count = blockOf(row) - blockOf(this.#firstRow)
    if (count > 0) this.#blocks.splice(0, count)
    this.#firstRow = row
  }

  removeLast(): void {
    const row = --this.#endRow
    if (row % rowsPerBlock === 0) this.#blocks.pop()
  }

  /** Returns the row of the record that holds the entry `index`, if any. */
  find(index: number): number | undefined {
    let low = this.#firstRow
    for (let high = this.#endRow; low < high;) {
      const middle = Math.floor((low + high) / 2)
      if (this.#fromOf(middle) <= index) low = middle + 1
      else high = middle
    }
    return low > this.#firstRow && index < this.get(low - 1).to ? low - 1 : undefined
  }

  /**
   * Sorts rows that recovery has added in journal order, and keeps only the newest copy of each record. A copy has
   * the same live entries as its original, so rows with the same `from` are duplicates.
   * @returns The records that were kept in place of a duplicate.
   */
  keepNewestCopies(): EntryRecord[] {
    const [first, end] = [this.#firstRow, this.#endRow]
    let sortedEnd = first + 1
    while (sortedEnd < end && this.#fromOf(sortedEnd - 1) < this.#fromOf(sortedEnd)) sortedEnd++
    if (sortedEnd >= end) return []
    const rows = Array.from({ length: end - first }, (_, at) => first + at)
    rows.sort((a, b) => this.#fromOf(a) - this.#fromOf(b) || b - a)
    const copies = new Set<EntryRecord>()
    let newest: EntryRecord | undefined
    for (const row of rows) {
      if (this.#fromOf(row) === newest?.from) copies.add(newest)
      else {
        newest = this.get(row)
        this.push(newest)
      }
    }
    this.removeBefore(end)
    return [...copies]
  }

  #block(row: number): DataView {
    return this.#blocks[blockOf(row) - blockOf(this.#firstRow)] as DataView
  }

  #fromOf(row: number): number {
    return this.#block(row).getFloat64(offsetOf(row) + fields.from, true)
  }
}

/** Returns `record` with only those of its entries that lie in `[from, to)`, or `undefined` if there are none. */
export function cutRecord(record: EntryRecord, from: number, to: number): EntryRecord | undefined {
  if (from <= record.from && record.to <= to) return record
  const [first, end] = [Math.max(record.from, from), Math.min(record.to, to)]
  if (first >= end) return undefined
  const { sequence, offset, bytes } = record
  const liveBytes = Math.ceil((record.liveBytes * (end - first)) / (record.to - record.from))
  return { from: first, to: end, sequence, offset, bytes, liveBytes }
}
