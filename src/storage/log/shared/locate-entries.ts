/**
 * The second half of recovery: finds the entries that the state of each log lists.
 *
 * The index of a segment saves reading it, but is only a hint. It is used as long as it is consistent with all else
 * that is known. Otherwise all indexes are discarded, and the segments are scanned.
 */
import assert from 'node:assert/strict'
import { GrowingBuffer } from '../../../base/codec/index.ts'
import type { CorruptionError } from '../../../base/index.ts'
import {
  type FoundJournal,
  type Journal,
  type ReadSegment,
  readSegmentIndex,
  type SegmentReader,
} from '../../journal/index.ts'
import { fitsSegment, indexRowBytes, isWrongIndex, readIndexRow, scanSegment } from './index-rows.ts'
import type { LogState } from './log-state.ts'
import { cutRecord, type EntryRecord, RecordIndex } from './record-index.ts'
import { verifiedEntries } from './records.ts'
import { countRecord, createSegment, type Segment } from './segments.ts'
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

interface StoredSegment {
  readonly sequence: number
  readonly fileBytes: number
  /** The end offset of its last commit. */
  readonly end: number
  readonly isMissing: boolean
}

/** What is known of the records in a segment. */
interface Rows {
  readonly rows: Buffer
  readonly isDamaged?: boolean
  readonly isFromIndex?: boolean
}

/** The result of a search. It has no effect until it is applied. */
interface Locations {
  readonly records: ReadonlyMap<LogState, RecordIndex>
  /** In order, and ending with the tail. */
  readonly segments: ReadonlyMap<number, Segment>
  /** The records that were preferred to an older one with the same entries. */
  readonly copies: readonly { readonly log: LogState; readonly record: EntryRecord }[]
  /** A log whose records do not cover each of its entries exactly once. */
  readonly incomplete: LogState | undefined
}

/**
 * Gives each log of `content` its records, and `content.segments` the segments that must be kept.
 *
 * The summary lists the segments that were live when the tail began. Commits in the tail may have emptied some, so a
 * file that is missing or damaged does not matter by itself. It matters only if an entry is found nowhere.
 *
 * @param onWrongIndex If given, all segments are scanned, and it receives those whose index disagrees.
 */
export function locateEntries(
  content: SharedContent,
  found: FoundJournal,
  reader: SegmentReader,
  onWrongIndex?: (sequence: number) => void,
): Loss | undefined {
  const present = new Set(found.older)
  const stored = Array.from(found.segmentSummary.sealed, ([sequence, { end, fileBytes }]) => ({
    sequence,
    fileBytes,
    end,
    isMissing: !present.has(sequence),
  }))
  stored.push({
    sequence: found.sequence,
    fileBytes: found.segment.bytes.length,
    end: found.end,
    isMissing: false,
  })
  const tail = scanSegment(found.segment, found.end)
  content.segments.tailIndex.append(tail.rows)

  const scratch = new GrowingBuffer(0)
  let lastRead = found.sequence
  const read: ReadSegment = (sequence, from, to) => {
    // The segments are read in order, so the reader's cache would only use up descriptors.
    if (sequence !== lastRead) reader.closeFile(lastRead)
    lastRead = sequence
    scratch.clear()
    scratch.reserve(to - from)
    return reader.read(sequence, from, to, scratch.buffer)
  }
  const scan = ({ sequence, end }: StoredSegment): Rows => {
    if (sequence === found.sequence) return tail
    const scanned = scanSegment(read(sequence, 0, end), end)
    const rows = onWrongIndex && readSegmentIndex(read, sequence, end)
    if (rows !== undefined && isWrongIndex(rows, scanned)) onWrongIndex?.(sequence)
    return scanned
  }
  const readIndexOrScan = (segment: StoredSegment): Rows => {
    const { sequence, end } = segment
    const rows = sequence === found.sequence ? undefined : readSegmentIndex(read, sequence, end)
    return rows !== undefined && fitsSegment(rows, end) ? { rows, isFromIndex: true } : scan(segment)
  }
  try {
    const first = search(content, stored, onWrongIndex ? scan : readIndexOrScan)
    return apply(content, stored, isReliable(first, read) ? first : search(content, stored, scan))
  } finally {
    reader.release()
  }
}

/**
 * Call it if a record of an open journal is not where `segment` should have it. If the index of that segment is to
 * blame, it locates all entries again by scanning, and returns true. That replaces every `Segment` and `RecordIndex`.
 */
export function discardIndexesIfWrong(content: SharedContent, journal: Journal, segment: Segment): boolean {
  if (!segment.isFromIndex) return false
  const scan = ({ sequence }: { readonly sequence: number }) =>
    scanSegment(journal.read(sequence, 0, journal.endOf(sequence)), journal.endOf(sequence))
  const scanned = scan(segment)
  const { sequence } = segment
  const rows = readSegmentIndex((...range) => journal.read(...range), sequence, journal.endOf(sequence))
  if (rows !== undefined && !isWrongIndex(rows, scanned)) {
    segment.isFromIndex = false
    return false
  }
  const { segments } = content
  const stored = [...segments.sealed.values(), segments.tail].map(({ sequence, fileBytes }) => ({
    sequence,
    fileBytes,
    end: journal.endOf(sequence),
    isMissing: false,
  }))
  // The scan may find segments without live entries, which are freed below. The tail must not be among them.
  // `journal.free` ignores only the journal's own tail, and the journal may have started a new one that
  // `segments` does not know yet. So consider only what `segments` has as sealed now.
  const sealed = [...segments.sealed.keys()]
  const loss = apply(content, stored, search(content, stored, scan))
  // After a loss, nothing is freed. The loss is not reported here, because each read of a lost entry reports
  // it.
  if (loss === undefined) for (const number of sealed) if (!segments.sealed.has(number)) journal.free(number)
  return true
}

function search(
  content: SharedContent,
  stored: readonly StoredSegment[],
  rowsOf: (segment: StoredSegment) => Rows,
): Locations {
  const records = new Map(Array.from(content.logs.values(), (log) => [log, new RecordIndex()]))
  const segments = new Map<number, Segment>()
  for (const each of stored) {
    const segment = createSegment(each.sequence, each.fileBytes)
    segments.set(each.sequence, segment)
    if (!each.isMissing) addRecords(content, records, segment, rowsOf(each))
  }
  const copies: Locations['copies'][number][] = []
  let incomplete: LogState | undefined
  for (const [log, index] of records) {
    for (const record of index.keepNewestCopies()) copies.push({ log, record })
    let [entries, end, hasOverlap] = [0, 0, false]
    for (let row = index.firstRow; row < index.endRow; row++) {
      const { from, to, sequence, offset, liveBytes } = index.get(row)
      const segment = segments.get(sequence) as Segment
      countRecord(segment, offset, 1)
      segment.liveBytes += liveBytes
      segment.deadBytes -= liveBytes + indexRowBytes
      hasOverlap ||= from < end
      entries += to - from
      end = to
    }
    if (hasOverlap || entries !== log.ranges.reduce((sum, { from, to }) => sum + (to - from), 0))
      incomplete ??= log
  }
  return { records, segments, copies, incomplete }
}

/** Adds the records with live entries to their logs. All records count as dead, until the duplicates are known. */
function addRecords(
  content: SharedContent,
  records: Locations['records'],
  segment: Segment,
  { rows, isDamaged = false, isFromIndex = false }: Rows,
): void {
  segment.isDamaged = isDamaged
  segment.isFromIndex = isFromIndex
  const { sequence } = segment
  const view = new DataView(rows.buffer, rows.byteOffset, rows.length)
  for (let at = 0; at < rows.length; at += indexRowBytes) {
    const { logId, generation, from, to, offset, bytes } = readIndexRow(view, at)
    segment.deadBytes += bytes + indexRowBytes
    const log = content.logWithId(logId)
    const range = log?.rangeFrom(from)
    if (log === undefined || range?.generation !== generation) continue
    const record = cutRecord({ from, to, sequence, offset, bytes, liveBytes: bytes }, range.from, range.to)
    if (record !== undefined) records.get(log)?.push(record)
  }
}

/**
 * Returns whether `locations` may be applied. An index never proves that an entry is absent, or that a damaged
 * segment is not needed. It also lists damaged records, so an original is given up only for a verified copy.
 */
function isReliable({ segments, copies, incomplete }: Locations, read: ReadSegment): boolean {
  const all = [...segments.values()]
  if (!all.some(({ isFromIndex }) => isFromIndex)) return true
  if (incomplete !== undefined || all.some(({ isDamaged }) => isDamaged)) return false
  return copies
    .filter(({ record }) => segments.get(record.sequence)?.isFromIndex)
    .sort((a, b) => a.record.sequence - b.record.sequence || a.record.offset - b.record.offset)
    .every(({ log, record }) => {
      const { sequence, offset, bytes } = record
      return (
        verifiedEntries(read(sequence, offset, offset + bytes), log.rangeOf(record), record) !== undefined
      )
    })
}

function apply(
  content: SharedContent,
  stored: readonly StoredSegment[],
  { records, segments, incomplete }: Locations,
): Loss | undefined {
  const suspects = stored.flatMap(({ sequence, isMissing }) => {
    const segment = segments.get(sequence) as Segment
    return isMissing || segment.isDamaged ? [segment] : []
  })
  const isFileMissing = !suspects.some(({ isDamaged }) => isDamaged)
  // If entries are lost, keep every damaged or missing segment, because any of them may hold those entries.
  // The disk may recover, or an operator may restore a file. The extra count in `liveRecords` keeps the
  // segment from being freed.
  for (const segment of suspects) {
    segment.isDamaged = incomplete !== undefined
    if (segment.isDamaged) segment.liveRecords += 1
  }
  content.segments.replace([...segments.values()])
  for (const [log, index] of records) {
    log.records = index
    content.unmeasured.add(log)
  }
  if (incomplete === undefined) return undefined
  const error = content.lostEntryError(incomplete, findGap(incomplete))
  return { error, isFileMissing, firstSuspect: suspects[0]?.sequence }
}

/** Returns the first index that has no record. */
function findGap({ ranges, records }: LogState): number {
  for (const { from, to } of ranges)
    for (let index = from; index < to;) {
      const row = records.find(index)
      if (row === undefined) return index
      index = records.get(row).to
    }
  return assert.fail('the records of a log do not overlap')
}
