/** The second half of recovery: reads all live segments, to find the entries that the state of each log lists. */
import assert from 'node:assert/strict'
import type { CorruptionError } from '../../../base/index.ts'
import {
  type FoundJournal,
  hasIntactBody,
  recordHeadersIn,
  type SegmentBytes,
  type SegmentReader,
  segmentHeaderBytes,
} from '../../journal/index.ts'
import type { LogState } from './log-state.ts'
import { cutRecord } from './record-index.ts'
import { peekEntries } from './records.ts'
import { createSegment, type Segment } from './segments.ts'
import type { SharedContent } from './shared-content.ts'

/** Some entries have no intact record. */
export interface Loss {
  /** Names the first of them. */
  readonly error: CorruptionError
  /** Whether all segments that exist are intact, so that the cause must be a missing file. */
  readonly isFileMissing: boolean
  /** The oldest segment that is damaged or missing. */
  readonly firstSuspect: number | undefined
}

/**
 * Gives each log of `content` its records, and `content.segments` the segments that must be kept.
 *
 * The summary lists the segments that were live when the tail began. Commits in the tail may have emptied some, so a
 * file that is missing or damaged does not matter by itself. It matters only if an entry is found nowhere.
 */
export function locateEntries(
  content: SharedContent,
  found: FoundJournal,
  reader: SegmentReader,
): Loss | undefined {
  const { segments } = content
  const present = new Set(found.older)
  let buffer = Buffer.alloc(0)
  const listed = Array.from(found.segmentSummary.sealed, ([sequence, { end, fileBytes }]) => {
    const segment = createSegment(sequence, fileBytes)
    if (!present.has(sequence)) return segment
    if (buffer.length < end) buffer = Buffer.allocUnsafeSlow(fileBytes)
    segment.isDamaged = !scan(content, segment, reader.read(sequence, 0, end, buffer), end)
    reader.closeFile(sequence)
    return segment
  })
  scan(content, segments.tail, found.segment, found.end)

  let error: CorruptionError | undefined
  const scanned = new Map([...listed, segments.tail].map((segment) => [segment.sequence, segment]))
  for (const log of content.logs.values()) {
    const { records } = log
    records.keepNewestCopies()
    let entries = 0
    for (let row = records.firstRow; row < records.endRow; row++) {
      const record = records.get(row)
      const segment = scanned.get(record.sequence) as Segment
      segment.deadBytes -= record.bytes
      segments.add(record, segment)
      entries += record.to - record.from
    }
    const isComplete = entries === log.ranges.reduce((sum, { from, to }) => sum + (to - from), 0)
    if (!isComplete) error ??= content.lostEntryError(log, findGap(log))
  }

  const suspects = listed.filter(({ sequence, isDamaged }) => isDamaged || !present.has(sequence))
  const isFileMissing = !suspects.some(({ isDamaged }) => isDamaged)
  // If entries are lost, keep every damaged or missing segment, because any of them may hold those entries.
  // The disk may recover, or an operator may restore a file. The extra count in `liveRecords` keeps the
  // segment from being freed.
  for (const segment of suspects) {
    segment.isDamaged = error !== undefined
    if (segment.isDamaged) segment.liveRecords += 1
  }
  for (const segment of listed) if (segment.liveRecords > 0) segments.addSealed(segment)
  return error && { error, isFileMissing, firstSuspect: suspects[0]?.sequence }
}

/** Adds the records with live entries to their logs. Returns whether all records before `end` are intact. */
function scan(content: SharedContent, segment: Segment, stored: SegmentBytes, end: number): boolean {
  let intactBytes = segmentHeaderBytes
  for (const header of recordHeadersIn(stored, segmentHeaderBytes, end)) {
    const { offset } = header
    if (!hasIntactBody(stored, header)) continue
    const bytes = header.end - offset
    intactBytes += bytes
    // The first record is the segment's summary, and an empty one marks a close.
    const written = offset === segmentHeaderBytes ? undefined : peekEntries(stored, header)
    if (written === undefined || written.from === written.to) continue
    segment.deadBytes += bytes
    const { logId, generation, from, to } = written
    const log = content.logWithId(logId)
    const range = log?.rangeFrom(from)
    if (log === undefined || range?.generation !== generation) continue
    const { sequence } = segment
    const record = cutRecord({ from, to, sequence, offset, bytes, liveBytes: bytes }, range.from, range.to)
    if (record !== undefined) log.records.push(record)
  }
  return intactBytes === end
}

/** Returns the first index that has no record. */
function findGap({ ranges, records }: LogState): number {
  for (const { from, to } of ranges)
    for (let index = from; index < to; ) {
      const row = records.find(index)
      if (row === undefined) return index
      index = records.get(row).to
    }
  return assert.fail('the records of a log do not overlap')
}
