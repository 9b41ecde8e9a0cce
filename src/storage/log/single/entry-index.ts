/**
 * Maps entry indexes to parts of segments, as a sorted list of ranges. There is one range per segment, and
 * one more for each hole or replaced suffix.
 */

import assert from 'node:assert/strict'
import { isDeepStrictEqual } from 'node:util'
import type { GrowingBuffer } from '../../../base/codec/index.ts'
import { CorruptionError, partitionPoint } from '../../../base/index.ts'

/**
 * Consecutive entries `[from, to)`, whose records lie at offsets `[startOffset, endOffset)` of one segment.
 *
 * No index occurs twice between those offsets, because a replacement starts a new range. A reader can
 * therefore trust any intact record there, whatever has happened to the others.
 */
export interface EntryRange {
  readonly sequence: number
  from: number
  to: number
  readonly startOffset: number
  endOffset: number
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
    const location = { log, index: from, file: cause?.file, offset: cause?.offset }
    super(location, `${entries} lost${reason}`, { cause }, cause?.advice)
    this.from = from
    this.to = to
  }
}

/** Ranges are updated in place, so that the reader can use their identity to cache positions. */
export class EntryIndex {
  readonly #ranges: EntryRange[]
  /** The last range, while the next record may extend it. */
  #growing: EntryRange | undefined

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

  /** Adds the entries of one record, which must be above all existing indexes. Returns their range. */
  add(record: EntryRange): Readonly<EntryRange> {
    const { sequence, from } = record
    const last = this.#ranges.at(-1)
    assert(last === undefined || (last.to <= from && last.sequence <= sequence), 'entries are added in order')
    if (last !== undefined && last === this.#growing && last.sequence === sequence && last.to === from) {
      last.to = record.to
      last.endOffset = record.endOffset
      return last
    }
    this.#growing = record
    this.#ranges.push(record)
    return record
  }

  /** Makes the next record start a new range, because the records before it may repeat an index. */
  endRange(): void {
    this.#growing = undefined
  }

  /** Removes the entries outside of `[from, to)`. Returns the segments that have none left. */
  cut(from: number, to: number): number[] {
    const ranges = this.#ranges
    if (from <= (ranges[0]?.from ?? from) && to >= (ranges.at(-1)?.to ?? to)) return []
    if (to < (ranges.at(-1) as EntryRange).to) this.endRange()
    const removed = ranges.splice(0, from < to ? this.#positionOf(from) : ranges.length)
    while ((ranges.at(-1)?.from ?? -1) >= to) removed.push(ranges.pop() as EntryRange)
    const [first, last] = [ranges[0], ranges.at(-1)]
    if (first !== undefined) first.from = Math.max(first.from, from)
    if (last !== undefined) last.to = Math.min(last.to, to)
    return [...new Set(removed.map(({ sequence }) => sequence))]
      .filter((sequence) => sequence !== first?.sequence && sequence !== last?.sequence)
      .sort((a, b) => a - b)
  }

  /** Returns the range that contains `index`, if any. */
  rangeOf(index: number): Readonly<EntryRange> | undefined {
    const range = this.#ranges[this.#positionOf(index)]
    return range !== undefined && range.from <= index ? range : undefined
  }

  /** Finds the first range that ends above `index` by binary search, and returns its position. */
  #positionOf(index: number): number {
    return partitionPoint(this.#ranges, ({ to }) => to <= index)
  }
}

interface SparseIndexEntry {
  readonly index: number
  /** The offset of the record that holds entry `index`. */
  readonly offset: number
}

/**
 * The sampling interval. It is below the 16 KiB of a full record, so that every full record is sampled. It is a part
 * of the format, because `verify` compares the stored samples with those of a scan.
 */
const intervalBytes = 12 * 1024

/**
 * The index of a segment has a row for each sample of its ranges: the f64 index of a record's first entry, and the u32
 * offset of that record, both little-endian.
 */
export const indexRowBytes = 12

export function appendIndexRow(rows: GrowingBuffer, index: number, offset: number): void {
  const at = rows.reserve(indexRowBytes)
  rows.buffer.writeUInt32LE(offset, rows.buffer.writeDoubleLE(index, at))
}

/** Maps entry indexes to record offsets in one range. To save memory, it samples one record per 12 KiB. */
export class SparseIndex {
  /** Whether the samples come from the index of the segment, so that they may be wrong. */
  readonly isHint: boolean
  readonly #entries: SparseIndexEntry[] = []

  constructor(isHint = false) {
    this.isHint = isHint
  }

  /** Takes the samples of a range from the index of its segment. */
  static fromRows(rows: Buffer, { startOffset, endOffset }: Readonly<EntryRange>): SparseIndex {
    const sparseIndex = new SparseIndex(true)
    for (let at = 0; at + indexRowBytes <= rows.length; at += indexRowBytes) {
      const offset = rows.readUInt32LE(at + 8)
      if (offset >= startOffset && offset < endOffset) sparseIndex.add(rows.readDoubleLE(at), offset)
    }
    return sparseIndex
  }

  /**
   * Adds the record at `offset`, whose first entry is `index`. Records must be added in order. Returns whether the
   * record was sampled.
   */
  add(index: number, offset: number): boolean {
    const last = this.#entries.at(-1)
    const isSampled = last === undefined || offset - last.offset >= intervalBytes
    if (isSampled) this.#entries.push({ index, offset })
    return isSampled
  }

  matches(other: SparseIndex): boolean {
    return isDeepStrictEqual(this.#entries, other.#entries)
  }

  /**
   * Returns the index entries `[lower, upper]` that bracket `index`. Its record starts in
   * `[lower.offset, upper.offset)`, which spans at least `minBytes`.
   */
  around(
    index: number,
    minBytes: number,
  ): readonly [SparseIndexEntry | undefined, SparseIndexEntry | undefined] {
    const low = partitionPoint(this.#entries, (entry) => entry.index <= index)
    const lower = this.#entries[low - 1]
    const minEnd = (lower?.offset ?? 0) + minBytes
    let upper = low
    while ((this.#entries[upper]?.offset ?? minEnd) < minEnd) upper += 1
    return [lower, this.#entries[upper]]
  }
}
