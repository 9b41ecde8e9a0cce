/**
 * Segment header format: the first 64 bytes of each segment file. Integers are little-endian.
 *
 *      0  "HOLDFAST"
 *      8  u32  format version
 *     12  u32  kind of store: an index into `journalKinds`
 *     16  journal id: 16 random bytes, shared by all segments of the journal
 *     32  u64  segment number, starting at 1
 *     40  u64  file size
 *     48  u64  size of the reserve files, or 0 for the default
 *     56  zeros
 *     60  u32  CRC-32 of the preceding bytes
 */

import { compareBytes, crc32 } from '../../base/codec/index.ts'
import {
  hasSegmentHeader,
  journalKinds,
  numberedName,
  segmentHeaderBytes,
  segmentMagic,
} from '../../base/files/index.ts'
import { CorruptionError, FormatVersionError } from '../../base/index.ts'

export { segmentHeaderBytes }

export const journalIdBytes = 16
const version = 4

export type JournalKind = (typeof journalKinds)[number]

export interface SegmentHeader {
  readonly kind: JournalKind
  readonly journalId: Buffer
  readonly sequence: number
  readonly fileBytes: number
  /** Recovery needs this when every reserve file is in use as a segment. */
  readonly reserveBytes?: number | undefined
}

export type JournalIdentity = Pick<SegmentHeader, 'kind' | 'journalId'>

/** Formats the identity for the lock file, from which it can be recovered if all headers are corrupt. */
export function encodeIdentity({ kind, journalId }: JournalIdentity): string {
  return `${kind}:${journalId.toString('hex')}`
}

export function decodeIdentity(text = ''): JournalIdentity | undefined {
  const [name, id = ''] = text.split(':')
  const kind = journalKinds.find((known) => known === name)
  return kind && { kind, journalId: Buffer.from(new Uint8Array(Buffer.from(id, 'hex')).buffer) }
}

export function segmentName(sequence: number): string {
  return numberedName('segment', sequence)
}

/** Returns the initial value for a segment's record checksums. It differs for each segment of a journal. */
export function segmentSeed({ journalId, sequence }: Pick<SegmentHeader, 'journalId' | 'sequence'>): number {
  const bytes = Buffer.alloc(8)
  bytes.writeBigUInt64LE(BigInt(sequence))
  return crc32(bytes, crc32(journalId, 0))
}

export function encodeSegmentHeader(
  bytes: Buffer,
  { kind, journalId, sequence, fileBytes, reserveBytes = 0 }: SegmentHeader,
): void {
  bytes.fill(0, 0, segmentHeaderBytes)
  bytes.set(segmentMagic)
  bytes.writeUInt32LE(version, 8)
  bytes.writeUInt32LE(journalKinds.indexOf(kind), 12)
  bytes.set(journalId, 16)
  bytes.writeBigUInt64LE(BigInt(sequence), 32)
  bytes.writeBigUInt64LE(BigInt(fileBytes), 40)
  bytes.writeBigUInt64LE(BigInt(reserveBytes), 48)
  bytes.writeUInt32LE(crc32(bytes.subarray(0, 60), 0), 60)
}

/**
 * Returns `undefined` unless `bytes` starts with an intact header.
 * @throws {FormatVersionError} If the segment has another format version.
 */
export function decodeSegmentHeader(log: string, bytes: Buffer): SegmentHeader | undefined {
  if (!hasSegmentHeader(bytes)) return undefined
  const found = bytes.readUInt32LE(8)
  if (found !== version) throw new FormatVersionError(log, found, version, 'a segment')
  const kindNumber = bytes.readUInt32LE(12)
  const kind = journalKinds[kindNumber]
  if (kind === undefined)
    throw new FormatVersionError(log, kindNumber, journalKinds.length - 1, 'the kind of a segment')
  return {
    kind,
    // Not from Node's pool, which a byte stream of the application can detach.
    journalId: Buffer.alloc(journalIdBytes, bytes.subarray(16, 32)),
    sequence: Number(bytes.readBigUInt64LE(32)),
    fileBytes: Number(bytes.readBigUInt64LE(40)),
    reserveBytes: Number(bytes.readBigUInt64LE(48)) || undefined,
  }
}

/** Describes how `header` differs from the expected identity and the actual file size, if it does. */
export function describeHeaderMismatch(
  header: SegmentHeader | undefined,
  expected: Omit<SegmentHeader, 'fileBytes'>,
  fileBytes: number,
): string | undefined {
  if (header === undefined) return 'has a corrupt header'
  if (header.kind !== expected.kind) return `belongs to a ${header.kind}`
  if (compareBytes(header.journalId, expected.journalId) !== 0) return 'belongs to another store'
  if (header.sequence !== expected.sequence) return `has the header of segment ${header.sequence}`
  if (header.fileBytes !== fileBytes) return `has ${fileBytes} bytes instead of ${header.fileBytes}`
  return undefined
}

export function segmentCorruption(
  log: string,
  sequence: number,
  problem: string,
  offset: number | undefined = undefined,
  index: number | undefined = undefined,
): CorruptionError {
  const file = segmentName(sequence)
  return new CorruptionError({ log, file, offset, index }, `${file} ${problem}`)
}
