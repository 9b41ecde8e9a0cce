/** Maps entry indexes to record offsets in one segment. To save memory, it samples one record per 16 KiB. */

interface SparseIndexEntry {
  readonly index: number
  /** The offset of the record that holds entry `index`. */
  readonly offset: number
}

const intervalBytes = 16 * 1024

export class SparseIndex {
  readonly #entries: SparseIndexEntry[] = []
  /** The index after the last log entry, or -1 if unknown. */
  #next = -1

  get next(): number {
    return this.#next
  }

  /** Ends the current run of entries, so that the next record counts as a discontinuity. */
  interrupt(): void {
    this.#next = -1
  }

  /**
   * Accounts for an unreadable record.
   * @param mayReplace Whether the record may have replaced earlier entries. If so, those are dropped from the
   *   index, so that a read cannot return stale data.
   */
  skip(mayReplace: boolean): void {
    this.interrupt()
    if (mayReplace) this.#entries.length = 0
  }

  /** Adds the record at `offset`. Its `count` entries supersede all earlier ones at or above `from`. */
  add(from: number, count: number, offset: number): void {
    if (count === 0) return
    const entries = this.#entries
    while ((entries.at(-1)?.index ?? -1) >= from) entries.pop()
    const last = entries.at(-1)
    // Always index a discontinuity, because a scan from an earlier offset would find the replaced entries.
    if (from !== this.#next || last === undefined || offset - last.offset >= intervalBytes)
      entries.push({ index: from, offset })
    this.#next = from + count
  }

  /**
   * Returns the index entries `[lower, upper]` that bracket `index`. Its record starts in
   * `[lower.offset, upper.offset)`. In that range, log entries at or above `upper.index` have been replaced.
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
