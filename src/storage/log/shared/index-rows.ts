/**
 * The index of a shared journal's segment has a row for each record with entries, in the order of the records.
 * Numbers are little-endian.
 *
 *      0  f64  index of the first entry
 *      8  u32  number of entries
 *     12  u32  offset of the record
 *     16  u32  size of the record
 *     20  u48  log ID
 *     26  u48  generation of the entries
 */
import { compareBytes, GrowingBuffer } from '../../../base/codec/index.ts'
import {
  hasIntactBody,
  recordHeaderBytes,
  recordHeadersIn,
  type SegmentBytes,
  segmentHeaderBytes,
} from '../../journal/index.ts'
import { writeWord } from '../packed-entries.ts'
import { peekEntries, readCounter, type WrittenEntries, writeCounter } from './records.ts'

/** A record with entries, and its place in its segment. */
export interface IndexRow extends WrittenEntries {
  readonly offset: number
  readonly bytes: number
}

export const indexRowBytes = 32

export function appendIndexRow(
  rows: GrowingBuffer,
  { logId, generation, from, to, offset, bytes }: IndexRow,
): void {
  const at = rows.reserve(indexRowBytes)
  const { buffer } = rows
  buffer.writeDoubleLE(from, at)
  writeWord(buffer, to - from, at + 8)
  writeWord(buffer, offset, at + 12)
  writeWord(buffer, bytes, at + 16)
  writeCounter(buffer, logId, at + 20)
  writeCounter(buffer, generation, at + 26)
}

export function readIndexRow(rows: DataView, at: number): IndexRow {
  const from = rows.getFloat64(at, true)
  return {
    logId: readCounter(rows, at + 20),
    generation: readCounter(rows, at + 26),
    from,
    to: from + rows.getUint32(at + 8, true),
    offset: rows.getUint32(at + 12, true),
    bytes: rows.getUint32(at + 16, true),
  }
}

/** Returns whether the stored index `rows` could describe a segment whose last commit ends at `end`. */
export function fitsSegment(rows: Buffer, end: number): boolean {
  if (rows.length % indexRowBytes !== 0) return false
  const view = new DataView(rows.buffer, rows.byteOffset, rows.length)
  let previousEnd = segmentHeaderBytes + recordHeaderBytes
  for (let at = 0; at < rows.length; at += indexRowBytes) {
    const { from, offset, bytes } = readIndexRow(view, at)
    if (!Number.isSafeInteger(from) || offset < previousEnd) return false
    previousEnd = offset + bytes
  }
  return previousEnd <= end
}

/** What a scan has found in a segment. */
export interface Scan {
  /** The rows of the intact records. */
  readonly rows: Buffer
  /** Whether any record is not intact. */
  readonly isDamaged: boolean
}

/** Verifies all records before `end`, and builds their index. */
export function scanSegment(stored: SegmentBytes, end: number): Scan {
  const rows = new GrowingBuffer(0)
  let intactBytes = segmentHeaderBytes
  for (const header of recordHeadersIn(stored, segmentHeaderBytes, end)) {
    const { offset } = header
    if (!hasIntactBody(stored, header)) continue
    const bytes = header.end - offset
    intactBytes += bytes
    // The first record is the segment's summary, and an empty one marks a close.
    const written = offset === segmentHeaderBytes ? undefined : peekEntries(stored, header)
    if (written === undefined || written.from === written.to) continue
    const { logId, generation, from, to } = written
    appendIndexRow(rows, { logId, generation, from, to, offset, bytes })
  }
  return { rows: rows.bytes, isDamaged: intactBytes !== end }
}

/**
 * Returns whether the stored index `rows` disagrees with a scan. A scan skips damaged records, whereas a
 * correct index still lists them. So in a damaged segment, the index only has to include the scanned rows.
 */
export function isWrongIndex(rows: Buffer, scan: Scan): boolean {
  if (!scan.isDamaged) return compareBytes(rows, scan.rows) !== 0
  let scanned = 0
  for (let at = 0; at < rows.length; at += indexRowBytes) {
    const row = rows.subarray(at, at + indexRowBytes)
    if (compareBytes(row, scan.rows.subarray(scanned, scanned + indexRowBytes)) === 0)
      scanned += indexRowBytes
  }
  return scanned < scan.rows.length
}
