/** Counts the size of a leader's undecided entries, which bounds the memory of every node that takes its log. */
import type { LogStore } from '../log/index.ts'

/** What an entry takes in memory apart from its bytes. */
const entryOverheadBytes = 256

export function sizeOfEntries(entries: readonly Uint8Array[]): number {
  return entries.reduce((bytes, entry) => bytes + entry.length + entryOverheadBytes, 0)
}

export class UndecidedSize {
  /** The index of the entry that the first element of `#ends` describes. */
  #from: number
  /** For each entry, the total size of all entries up to its end. */
  #ends: number[] = []
  /** The total size of the entries before `#from`. */
  #start = 0

  /** Reads the entries of `log` from `decided` on. From then on, the log must only grow, through {@link add}. */
  constructor(log: LogStore, decided: number) {
    this.#from = decided
    while (decided + this.#ends.length < log.nextIndex)
      this.add(log.read(decided + this.#ends.length, log.nextIndex, { maxBytes: 2 ** 20 }))
  }

  /** The index of the next entry. */
  get next(): number {
    return this.#from + this.#ends.length
  }

  add(entries: readonly Uint8Array[]): void {
    for (const { length } of entries) this.#ends.push(this.#total + length + entryOverheadBytes)
  }

  /** Returns the size of the entries from `decided` on. That index never decreases. */
  from(decided: number): number {
    const count = decided - this.#from
    const start = this.#ends[count - 1] ?? this.#start
    // Dropping the decided half at a time keeps the cost for each entry constant.
    if (count > this.#ends.length / 2) {
      this.#ends = this.#ends.slice(count)
      this.#from = decided
      this.#start = start
    }
    return this.#total - start
  }

  get #total(): number {
    return this.#ends.at(-1) ?? this.#start
  }
}
