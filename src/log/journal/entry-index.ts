/** Maps entry indexes to segments, as a sorted list of ranges. There is typically one range per segment. */

import assert from 'node:assert/strict'
import { CorruptionError } from '../../base/index.ts'

/**
 * Whether a segment also holds superseded entries. If it does, the last record written for an index wins.
 * `salvaged` is like `some`, except that a repair has already accounted for the unreadable records. The array
 * index is stored on disk, so the order must not change.
 */
export const replacementStates = ['none', 'some', 'salvaged'] as const

/** Consecutive entries `[from, to)` in one segment. */
export interface EntryRange {
  readonly sequence: number
  readonly from: number
  to: number
  replacements: (typeof replacementStates)[number]
}

/** In a view of a corrupt log, the segment number of entries whose records are lost. */
export const lostSequence = 0

/** The entries in `[from, to)` are missing or corrupt. */
export class LostEntriesError extends CorruptionError {
  readonly from: number
  readonly to: number

  constructor(log: string, { from, to }: Pick<EntryRange, 'from' | 'to'>, cause?: CorruptionError) {
    const entries = to === from + 1 ? `entry ${from} is` : `entries ${from} to ${to - 1} are`
    const reason = cause === undefined || cause instanceof LostEntriesError ? '' : ` (${cause.detail})`
    super({ log, index: from, file: cause?.file, offset: cause?.offset }, `${entries} lost${reason}`, {
      cause,
    })
    this.from = from
    this.to = to
  }
}

export class EntryIndex {
  #ranges: EntryRange[]
  /** The newest segment whose entries were truncated. */
  #truncatedSequence = 0

  constructor(ranges: readonly EntryRange[] = []) {
    this.#ranges = ranges.map((range) => ({ ...range }))
  }

  get ranges(): readonly Readonly<EntryRange>[] {
    return this.#ranges
  }

  /** The segments that hold an entry. */
  get sequences(): Set<number> {
    return new Set(this.#ranges.map(({ sequence }) => sequence))
  }

  /** Adds `count` entries starting at `from`, which must be above all existing indexes. */
  add(sequence: number, from: number, count: number): void {
    const last = this.#ranges.at(-1)
    assert(last === undefined || (last.to <= from && last.sequence <= sequence), 'entries are added in order')
    if (last?.sequence === sequence && last.to === from) last.to += count
    else if (count > 0) this.#ranges.push({ sequence, from, to: from + count, replacements: 'none' })
    if (sequence !== this.#truncatedSequence || this.#ranges.at(-1)?.replacements === 'some') return
    for (const range of this.#ranges) if (range.sequence === sequence) range.replacements = 'some'
  }

  /** Removes the entries outside of `[from, to)`. Returns the segments that have none left. */
  cut(from: number, to: number): number[] {
    const before = this.#ranges
    const first = before[0]
    const last = before.at(-1)
    if (first === undefined || last === undefined || (from <= first.from && to >= last.to)) return []
    if (to < last.to) this.#truncatedSequence = Math.max(this.#truncatedSequence, last.sequence)
    this.#ranges = before
      .map((range) => ({ ...range, from: Math.max(range.from, from), to: Math.min(range.to, to) }))
      .filter((range) => range.from < range.to)
    const left = this.sequences
    return [...new Set(before.map(({ sequence }) => sequence))].filter((sequence) => !left.has(sequence))
  }

  /** Returns the range that contains `index`, if any. */
  rangeOf(index: number): Readonly<EntryRange> | undefined {
    const range = this.#ranges[this.#positionOf(index)]
    return range !== undefined && range.from <= index ? range : undefined
  }

  /** Returns the first `limit` indexes in `[from, to)` that have an entry. */
  indexesIn(from: number, to: number, limit: number): number[] {
    const indexes: number[] = []
    for (let at = this.#positionOf(from); at < this.#ranges.length && indexes.length < limit; at++) {
      const range = this.#ranges[at] as EntryRange
      const end = Math.min(range.to, to)
      for (let index = Math.max(range.from, from); index < end && indexes.length < limit; index++)
        indexes.push(index)
      if (range.to >= to) break
    }
    return indexes
  }

  /** Finds the first range that ends above `index` by binary search, and returns its position. */
  #positionOf(index: number): number {
    let low = 0
    for (let high = this.#ranges.length; low < high; ) {
      const middle = (low + high) >>> 1
      if ((this.#ranges[middle] as EntryRange).to <= index) low = middle + 1
      else high = middle
    }
    return low
  }
}
