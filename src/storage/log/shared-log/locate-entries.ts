/** The second half of recovery: reads all live segments, to find the entries that the state of each log lists. */
import type { CorruptionError } from '../../../base/index.ts'
import {
  type FoundJournal,
  readRecordBody,
  recordHeadersIn,
  type SegmentBytes,
  type SegmentReader,
  segmentHeaderBytes,
} from '../../journal/index.ts'
import { readPart } from '../journaled/entry-records.ts'
import type { Range } from './log-state.ts'
import { labelBytes, readLabel } from './records.ts'
import { createSegment, type EntryRecord, type Segment } from './segments.ts'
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
 * Gives each range of `content` its records, and `content.segments` the segments that must be kept.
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
  for (const log of content.logs.values())
    for (const range of log.ranges) {
      range.records = newestCopies(range.records)
      const lostIndex = findGap(range)
      if (lostIndex !== undefined) error ??= content.lostEntryError(log, lostIndex)
      for (const record of range.records) {
        record.segment.deadBytes -= record.bytes
        segments.add(record)
      }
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

/** Adds the records with live entries to their ranges. Returns whether all records before `end` are intact. */
function scan(content: SharedContent, segment: Segment, stored: SegmentBytes, end: number): boolean {
  let intactBytes = segmentHeaderBytes
  for (const header of recordHeadersIn(stored, segmentHeaderBytes, end)) {
    const { offset } = header
    const body = readRecordBody(stored, header)
    if (body === undefined) continue
    const bytes = header.end - offset
    intactBytes += bytes
    // The first record is the segment's summary, and an empty one marks a close.
    if (offset === segmentHeaderBytes || body.length === 0) continue
    const part = readPart(body.subarray(labelBytes))
    if (part.count === 0) continue
    segment.deadBytes += bytes
    const { logId, generation } = readLabel(body)
    const range = content.logWithId(logId)?.rangeFrom(part.from)
    if (range?.generation !== generation) continue
    const [from, to] = [Math.max(part.from, range.from), Math.min(part.from + part.count, range.to)]
    const liveBytes = Math.ceil((bytes * (to - from)) / part.count)
    if (from < to) range.records.push({ owner: range, from, to, segment, offset, bytes, liveBytes })
  }
  return intactBytes === end
}

/**
 * Sorts `records` by index, and keeps only the newest copy of each. They must be passed in journal order. A
 * copy has the same live entries as its original, so records with the same `from` are duplicates.
 */
function newestCopies(records: EntryRecord[]): EntryRecord[] {
  return records.sort((a, b) => a.from - b.from).filter(({ from }, at) => records[at + 1]?.from !== from)
}

/** Returns the first index of `range` that has no record, if any. */
function findGap({ from, to, records }: Range): number | undefined {
  let next = from
  for (const record of records) if (record.from === next) next = record.to
  return next < to ? next : undefined
}
