/**
 * Record format: a 24-byte header, the body, and zero padding to a multiple of 8 bytes. Integers are
 * little-endian.
 *
 *      0  u32  CRC-32 of the remaining 20 header bytes
 *      4  u32  CRC-32 of the body
 *      8  u32  body length
 *     12  u32  tag: the record's offset in units of 8 bytes, XOR the seed, with the top bit set
 *     16  u32  offset up to which the segment was durable when the record was created, in units of 8 bytes
 *     20  u16  role: an index into `recordRoles`
 *     22  u16  1 in the first record of a commit, otherwise 0
 *
 * Both checksums start from the segment's seed, and the tag encodes the offset. A record is therefore valid
 * only at its original position, which rules out misdirected writes and stale records in a recycled file.
 */
import { crc32OfRange } from '../../base/codec/index.ts'

export const recordHeaderBytes = 24
const unit = 8

/**
 * - `last`: completes a commit.
 * - `part`: is followed by more records of the same commit.
 * - `seal`: indicates that the journal continues in the next segment. Its body, if any, is the segment's index.
 */
const recordRoles = ['last', 'part', 'seal'] as const
export type RecordRole = (typeof recordRoles)[number]

/** An in-memory copy of a segment, or of a range of it. */
export interface SegmentBytes {
  readonly bytes: Buffer
  readonly view: DataView
  /** The segment offset of `bytes[0]`. */
  readonly base: number
  readonly seed: number
}

export interface RecordHeader {
  readonly offset: number
  readonly bodyBytes: number
  readonly durableBefore: number
  readonly role: RecordRole
  /** Lets salvage tell a whole commit from the remainder of one whose first records are lost. */
  readonly startsCommit: boolean
  /** Offset of the next record. */
  readonly end: number
}

export function wrapSegment(bytes: Buffer, seed: number, base = 0): SegmentBytes {
  return { bytes, view: new DataView(bytes.buffer, bytes.byteOffset, bytes.length), base, seed }
}

/** Returns the size of a record on disk, including its header and padding. */
export function recordBytes(bodyBytes: number): number {
  return Math.ceil((recordHeaderBytes + bodyBytes) / unit) * unit
}

/** Writes the header and padding around a body that is already in the buffer. Returns the end offset. */
export function writeRecordHeader(
  segment: SegmentBytes,
  { offset, bodyBytes, durableBefore, role, startsCommit }: Omit<RecordHeader, 'end'>,
): number {
  const { bytes, view, base } = segment
  const at = offset - base
  const body = at + recordHeaderBytes
  const end = at + recordBytes(bodyBytes)
  for (let padding = body + bodyBytes; padding < end; padding++) bytes[padding] = 0
  view.setUint32(at + 4, checksumOf(segment, body, body + bodyBytes), true)
  view.setUint32(at + 8, bodyBytes, true)
  view.setInt32(at + 12, tagOf(segment, offset), true)
  view.setUint32(at + 16, durableBefore / unit, true)
  view.setUint16(at + 20, recordRoles.indexOf(role), true)
  view.setUint16(at + 22, startsCommit ? 1 : 0, true)
  view.setUint32(at, checksumOf(segment, at + 4, body), true)
  return end + base
}

function checksumOf({ view, seed }: SegmentBytes, from: number, to: number): number {
  return crc32OfRange(view, from, to, seed)
}

/** Returns the valid record header at `offset`, if any. Does not verify the body. */
export function readRecordHeader(segment: SegmentBytes, offset: number): RecordHeader | undefined {
  const { view, base } = segment
  const at = offset - base
  if (!hasTag(segment, offset)) return undefined
  if (view.getUint32(at, true) !== checksumOf(segment, at + 4, at + recordHeaderBytes)) return undefined
  const bodyBytes = view.getUint32(at + 8, true)
  return {
    offset,
    bodyBytes,
    durableBefore: view.getUint32(at + 16, true) * unit,
    role: recordRoles[view.getUint16(at + 20, true)] ?? 'last',
    startsCommit: view.getUint16(at + 22, true) === 1,
    end: offset + recordBytes(bodyBytes),
  }
}

/** Reads the body length at `offset` without verifying the header, in order to skip records quickly. */
export function uncheckedBodyBytes({ view, base }: SegmentBytes, offset: number): number | undefined {
  const at = offset - base + 8
  return at + 4 <= view.byteLength ? view.getUint32(at, true) : undefined
}

/** Returns false if the body is corrupt or extends beyond `segment`. */
export function hasIntactBody(segment: SegmentBytes, header: RecordHeader): boolean {
  const { bytes, view, base } = segment
  const at = header.offset - base
  if (header.end - base > bytes.length) return false
  const body = at + recordHeaderBytes
  const bodyEnd = body + header.bodyBytes
  return checksumOf(segment, body, bodyEnd) === view.getUint32(at + 4, true)
}

/** Returns a zero-copy view of the body, if it is intact. */
export function readRecordBody(segment: SegmentBytes, header: RecordHeader): Buffer | undefined {
  const body = header.offset - segment.base + recordHeaderBytes
  return hasIntactBody(segment, header) ? segment.bytes.subarray(body, body + header.bodyBytes) : undefined
}

/** Returns the first valid header at or after `offset`. */
function findRecordHeader(segment: SegmentBytes, offset: number): RecordHeader | undefined {
  for (let at = findTag(segment, offset); at !== undefined; at = findTag(segment, at + unit)) {
    const header = readRecordHeader(segment, at)
    if (header !== undefined) return header
  }
  return undefined
}

/** Yields the valid headers that start in `[from, to)`, skipping any corruption between them. */
export function* recordHeadersIn(segment: SegmentBytes, from: number, to: number): Generator<RecordHeader> {
  for (let at = from; at < to;) {
    const header = findRecordHeader(segment, at)
    if (header === undefined || header.offset >= to) return
    yield header
    at = header.end
  }
}

/** Returns the first offset from `offset` on that has a header, whether valid, torn or erased. */
export function findTag(segment: SegmentBytes, offset: number): number | undefined {
  const { view, base } = segment
  const last = base + view.byteLength - recordHeaderBytes
  for (let at = Math.ceil(offset / unit) * unit; at <= last; at += unit)
    if (view.getInt32(at - base + 12, true) === tagOf(segment, at)) return at
  return undefined
}

/**
 * Distinguishes a partial or corrupt header from zeros, erased records and the old content of a recycled
 * file.
 */
export function hasBrokenHeader(segment: SegmentBytes, offset: number): boolean {
  const { view, base } = segment
  const at = offset - base
  const body = at + recordHeaderBytes
  if (body > view.byteLength) return false
  if (hasTag(segment, offset)) return view.getUint32(at, true) !== 0 || view.getUint32(at + 16, true) !== 0
  const bodyEnd = body + view.getUint32(at + 8, true)
  return bodyEnd <= view.byteLength && checksumOf(segment, body, bodyEnd) === view.getUint32(at + 4, true)
}

/**
 * Zeroes the range `[from, to)`, which must end with a record header. That header's tag is preserved, so that
 * the next recovery repeats the erasure in case it reached only the page cache.
 */
export function eraseRecords(segment: SegmentBytes, from: number, to: number): void {
  const { bytes, view, base } = segment
  const last = to - recordHeaderBytes
  bytes.fill(0, from - base, to - base)
  view.setInt32(last - base + 12, tagOf(segment, last), true)
}

function hasTag(segment: SegmentBytes, offset: number): boolean {
  const { view, base } = segment
  const at = offset - base
  return at + recordHeaderBytes <= view.byteLength && view.getInt32(at + 12, true) === tagOf(segment, offset)
}

/** The top bit keeps zeros from matching. */
function tagOf({ seed }: SegmentBytes, offset: number): number {
  return ((offset / unit) ^ seed) | (1 << 31)
}
