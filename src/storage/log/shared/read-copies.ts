/**
 * Finds and reads the live records of a sealed segment, for a rewrite.
 *
 * Nothing in memory lists the records of a segment. So the stripes in which live records start are read from
 * front to back, and each record is looked up in the index of the log that its label names. That label is not
 * verified. But a wrong one can only hide a record, and a segment is freed only once the index has moved every live
 * record out of it.
 */
import { type Journal, recordHeadersIn, segmentHeaderBytes, segmentName } from '../../journal/index.ts'
import type { RecordPart } from '../commits/entry-records.ts'
import { corruptEntriesError } from './corrupt-entries.ts'
import type { LogState } from './log-state.ts'
import type { EntryRecord } from './record-index.ts'
import { bytesOf } from './record-writer.ts'
import { peekEntries, type WrittenEntries } from './records.ts'
import { nextLiveOffsets, type Segment } from './segments.ts'
import type { SharedContent } from './shared-content.ts'

interface Source {
  /** The journal's name in errors. */
  readonly name: string
  readonly journal: Journal
  readonly content: SharedContent
}

interface LiveRecord {
  readonly log: LogState
  readonly generation: number
  readonly row: number
  readonly record: EntryRecord
}

/** The verified content for a copy of a record. */
interface Copy extends LiveRecord {
  readonly part: RecordPart
}

const maxPieceBytes = 1024 * 1024
/** Each read goes this far beyond its piece, to include the header and usually the label of the last record. */
const overlapBytes = 4096
/** A victim is at most a third full, so this many bytes normally hold as many live ones as are asked for. */
const searchedPerCopiedByte = 4

/**
 * Reads the live records from `segment.rewrittenTo` on, until their copies reach `maxBytes`, or a few times as many
 * bytes have been searched. `end` is the offset at which to continue.
 *
 * @throws {CorruptionError} If a live record is corrupt.
 */
export function readCopies(
  { name, journal, content }: Source,
  segment: Segment,
  maxBytes: number,
): { readonly copies: Copy[]; readonly end: number } {
  const { sequence, liveRecords } = segment
  const segmentEnd = journal.endOf(sequence)
  const searchEnd = Math.min(segmentEnd, segment.rewrittenTo + Math.ceil(searchedPerCopiedByte * maxBytes))
  const copies: Copy[] = []
  let [at, copiedBytes] = [segment.rewrittenTo, 0]
  while (at < searchEnd) {
    const { from, to } = nextLiveOffsets(segment, at)
    at = from
    if (at >= searchEnd) break
    const pieceEnd = Math.min(searchEnd, to, at + maxPieceBytes)
    const readEnd = Math.min(segmentEnd, pieceEnd + overlapBytes)
    const piece = journal.read(sequence, at, readEnd)
    for (const header of recordHeadersIn(piece, at, pieceEnd)) {
      const { offset, end } = header
      at = end
      // The first record is the segment's summary.
      if (offset === segmentHeaderBytes) continue
      // Only the last record of a piece can need a read of its own, which may overwrite the piece.
      const readWhole = () => (end <= readEnd ? piece : journal.read(sequence, offset, end))
      const written = peekEntries(piece, header) ?? peekEntries(readWhole(), header)
      const live = written && findLiveRecord(content, written)
      if (live?.record.sequence !== sequence || live.record.offset !== offset) continue
      const part = content.readCopy(live.log, live.record, readWhole())
      copies.push({ ...live, part })
      copiedBytes += bytesOf(part)
      if (copies.length === liveRecords || (copiedBytes >= maxBytes && at < segmentEnd))
        return { copies, end: at }
    }
    at = Math.max(at, pieceEnd)
  }
  if (at < segmentEnd) return { copies, end: at }
  const file = segmentName(sequence)
  throw corruptEntriesError(
    { log: name, file },
    `${file} is corrupt: ${liveRecords - copies.length} of its live records cannot be found`,
  )
}

/** Returns the record in which the index locates the entries `written`, unless they are all gone. */
function findLiveRecord(content: SharedContent, { logId, from, to }: WrittenEntries): LiveRecord | undefined {
  const log = content.logWithId(logId)
  const range = log?.rangeFrom(from)
  if (log === undefined || range === undefined || to <= range.from) return undefined
  const row = log.records.find(Math.max(from, range.from))
  return row === undefined
    ? undefined
    : { log, generation: range.generation, row, record: log.records.get(row) }
}
