/** Maps entry indexes to record offsets in one range. To save memory, it samples one record per 16 KiB. */

interface SparseIndexEntry {
  readonly index: number
  /** The offset of the record that holds entry `index`. */
  readonly offset: number
}

const intervalBytes = 16 * 1024

export class SparseIndex {
  readonly #entries: SparseIndexEntry[] = []

  /** Adds the record at `offset`, whose first entry is `index`. Records must be added in order. */
  add(index: number, offset: number): void {
    const last = this.#entries.at(-1)
    if (last === undefined || offset - last.offset >= intervalBytes) this.#entries.push({ index, offset })
  }

  /**
   * Returns the index entries `[lower, upper]` that bracket `index`. Its record starts in
   * `[lower.offset, upper.offset)`.
   */
  around(index: number): readonly [SparseIndexEntry | undefined, SparseIndexEntry | undefined] {
    let low = 0
    for (let high = this.#entries.length; low < high; ) {
      const middle = (low + high) >>> 1
      if ((this.#entries[middle] as SparseIndexEntry).index <= index) low = middle + 1
      else high = middle
    }
    return [this.#entries[low - 1], this.#entries[low]]
  }
}
