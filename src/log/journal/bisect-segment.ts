/**
 * Finds one record in a range that has no sparse index yet. A header is valid only at its own offset, so a
 * search can start anywhere in the file.
 */
import { findRecordHeader, recordHeaderBytes, type SegmentBytes } from '../../journal/index.ts'
import type { EntryRange } from './entry-index.ts'
import { uncheckedPart } from './entry-records.ts'

type ReadRange = (from: number, to: number) => SegmentBytes

/** A record at offsets `[offset, end)` whose unverified body claims the entries `[from, to)`. */
interface LocatedRecord {
  readonly offset: number
  readonly end: number
  readonly from: number
  readonly to: number
}

const windowBytes = 8 * 1024

/**
 * Returns the record of `range` that claims entry `index`. Corruption can mislead the search, so the caller
 * verifies the record and otherwise scans the range.
 */
export function bisectSegment(
  read: ReadRange,
  range: Readonly<EntryRange>,
  index: number,
): LocatedRecord | undefined {
  let [low, high, probe] = [range.startOffset, range.endOffset, range.startOffset]
  while (low < high) {
    const record = firstRecordIn(read, probe, high)
    if (record === undefined || record.from > index) high = probe
    else if (record.to <= index) low = record.end
    else return record
    // A probe scans half a record on average, so it is cheaper to step through a few large records.
    const bytes = record === undefined ? 1 : record.end - record.offset
    const shouldStep = ((high - low) / bytes) * windowBytes < bytes
    probe = shouldStep ? low : Math.floor((low + high) / 2)
  }
  return undefined
}

/** Returns the first record with entries that starts in `[from, to)`. */
function firstRecordIn(read: ReadRange, from: number, to: number): LocatedRecord | undefined {
  for (let start = from; start < to; ) {
    const window = read(start, Math.min(start + windowBytes, to + 2 * recordHeaderBytes))
    let header = findRecordHeader(window, start)
    // Windows overlap, because a header can straddle their boundary.
    start += windowBytes - recordHeaderBytes
    for (; header !== undefined && header.offset < to; header = findRecordHeader(window, header.end)) {
      const { offset, end } = header
      start = Math.max(start, end)
      const part = partIn(window, offset, end) ?? partIn(read(offset, end), offset, end)
      if (part !== undefined && part.count > 0)
        return { offset, end, from: part.from, to: part.from + part.count }
    }
  }
  return undefined
}

function partIn(
  { bytes, base }: SegmentBytes,
  offset: number,
  end: number,
): ReturnType<typeof uncheckedPart> {
  return uncheckedPart(bytes.subarray(offset + recordHeaderBytes - base, end - base))
}
