/**
 * A record, as bytes: a head of 24 bytes, the body, and zeros up to a multiple of 8. Numbers are little-endian.
 *
 *      0  u32  checksum of the other 20 bytes of the head
 *      4  u32  checksum of the body
 *      8  u32  length of the body
 *     12  u32  tag: the record's offset in units of 8 bytes, XOR the seed, with the top bit set
 *     16  u32  offset below which the segment was on disk when this record was made, in units of 8 bytes
 *     20  u32  what follows: see `recordRoles`
 *
 * Both checksums start from the segment's seed, and the head names its own offset. So bytes that were written elsewhere, for another
 * segment or for an earlier use of the same file are no record here, also when they are a perfect copy of one.
 */
import { crc32 } from '../codec/index.ts'

export const recordHeadBytes = 24
const unit = 8

/**
 * `last` completes a commit, `part` is followed by more of it, and behind a `seal`, which has no body, the journal goes on in the next
 * segment.
 */
export const recordRoles = ['last', 'part', 'seal'] as const
export type RecordRole = (typeof recordRoles)[number]

/** Bytes of a segment, as they are in memory. */
export interface SegmentBytes {
  readonly bytes: Buffer
  readonly view: DataView
  /** Offset in the segment of the first of them. */
  readonly base: number
  readonly seed: number
}

export interface RecordHead {
  readonly offset: number
  readonly bodyBytes: number
  readonly durableBefore: number
  readonly role: RecordRole
  /** Offset of the next record. */
  readonly end: number
}

export function segmentBytes(bytes: Buffer, seed: number, base = 0): SegmentBytes {
  return { bytes, view: new DataView(bytes.buffer, bytes.byteOffset, bytes.length), base, seed }
}

/** What a record with a body of `bodyBytes` takes of its segment. */
export function recordBytes(bodyBytes: number): number {
  return Math.ceil((recordHeadBytes + bodyBytes) / unit) * unit
}

/** Writes the head in front of a body that is in place already, and the zeros behind it. Returns the offset of the next record. */
export function sealRecord(
  segment: SegmentBytes,
  { offset, bodyBytes, durableBefore, role }: Omit<RecordHead, 'end'>,
): number {
  const { bytes, view, base } = segment
  const at = offset - base
  const body = at + recordHeadBytes
  const end = at + recordBytes(bodyBytes)
  for (let padding = body + bodyBytes; padding < end; padding++) bytes[padding] = 0
  view.setUint32(at + 4, checksumOf(segment, body, body + bodyBytes), true)
  view.setUint32(at + 8, bodyBytes, true)
  view.setInt32(at + 12, tagOf(segment, offset), true)
  view.setUint32(at + 16, durableBefore / unit, true)
  view.setUint32(at + 20, recordRoles.indexOf(role), true)
  view.setUint32(at, checksumOf(segment, at + 4, body), true)
  return end + base
}

/** Not by `subarray` of a Buffer, which takes as long as the checksum of a small record. */
function checksumOf({ view, seed }: SegmentBytes, from: number, to: number): number {
  return crc32(new Uint8Array(view.buffer, view.byteOffset + from, to - from), seed)
}

/** The head of the record that begins at `offset`, or `undefined` when none does. Its body may be damaged all the same. */
export function headAt(segment: SegmentBytes, offset: number): RecordHead | undefined {
  const { view, base } = segment
  const at = offset - base
  if (!hasTag(segment, offset)) return undefined
  if (view.getUint32(at, true) !== checksumOf(segment, at + 4, at + recordHeadBytes)) return undefined
  const bodyBytes = view.getUint32(at + 8, true)
  return {
    offset,
    bodyBytes,
    durableBefore: view.getUint32(at + 16, true) * unit,
    role: recordRoles[view.getUint32(at + 20, true)] ?? 'last',
    end: offset + recordBytes(bodyBytes),
  }
}

/** Length of the body of the record at `offset`, as its head says, unchecked: to pass over records quickly. */
export function uncheckedBodyBytes({ view, base }: SegmentBytes, offset: number): number | undefined {
  const at = offset - base + 8
  return at + 4 <= view.byteLength ? view.getUint32(at, true) : undefined
}

/** The body of a record, not copied; `undefined` when it is not what was written, or not all of it is in `segment`. */
export function bodyOf(segment: SegmentBytes, head: RecordHead): Buffer | undefined {
  const { bytes, view, base } = segment
  const at = head.offset - base
  if (head.end - base > bytes.length) return undefined
  const body = at + recordHeadBytes
  const bodyEnd = body + head.bodyBytes
  return checksumOf(segment, body, bodyEnd) === view.getUint32(at + 4, true)
    ? bytes.subarray(body, bodyEnd)
    : undefined
}

/** Returns the first valid header at or after `offset`. */
export function findHead(segment: SegmentBytes, offset: number): RecordHead | undefined {
  for (let at = findTag(segment, offset); at !== undefined; at = findTag(segment, at + unit)) {
    const head = headAt(segment, at)
    if (head !== undefined) return head
  }
  return undefined
}

/** Returns the first offset from `offset` on that has a header, whether valid, torn or erased. */
export function findTag(segment: SegmentBytes, offset: number): number | undefined {
  const { view, base } = segment
  const last = base + view.byteLength - recordHeadBytes
  for (let at = Math.ceil(offset / unit) * unit; at <= last; at += unit)
    if (view.getInt32(at - base + 12, true) === tagOf(segment, at)) return at
  return undefined
}

/**
 * Distinguishes a partial or corrupt header from zeros, erased records and the old content of a recycled
 * file.
 */
export function hasBrokenHead(segment: SegmentBytes, offset: number): boolean {
  const { view, base } = segment
  const at = offset - base
  const body = at + recordHeadBytes
  if (body > view.byteLength) return false
  if (hasTag(segment, offset)) return view.getUint32(at, true) !== 0 || view.getUint32(at + 16, true) !== 0
  const bodyEnd = body + view.getUint32(at + 8, true)
  return bodyEnd <= view.byteLength && checksumOf(segment, body, bodyEnd) === view.getUint32(at + 4, true)
}

/**
 * Zeroes `[from, to)`, which ends with a header, except for that header's tag. If the erasure reaches only
 * the page cache, the tag makes the next recovery repeat it.
 */
export function eraseRecords(segment: SegmentBytes, from: number, to: number): void {
  const { bytes, view, base } = segment
  const last = to - recordHeadBytes
  bytes.fill(0, from - base, to - base)
  view.setInt32(last - base + 12, tagOf(segment, last), true)
}

function hasTag(segment: SegmentBytes, offset: number): boolean {
  const { view, base } = segment
  const at = offset - base
  return at + recordHeadBytes <= view.byteLength && view.getInt32(at + 12, true) === tagOf(segment, offset)
}

/** The top bit keeps zeros from matching. */
function tagOf({ seed }: SegmentBytes, offset: number): number {
  return ((offset / unit) ^ seed) | (1 << 31)
}
