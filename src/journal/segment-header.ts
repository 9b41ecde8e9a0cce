/**
 * The first 64 bytes of a segment say whose it is. Numbers are little-endian.
 *
 *      0  "HOLDFAST"
 *      8  u32  format version
 *     12  u32  what the journal is of: see `journalKinds`
 *     16  16 random bytes, made when the journal was created: all its segments have them
 *     32  u64  number of this segment, from 1
 *     40  u64  length of the file
 *     48  u64  size of the reserve files, or 0 for the default
 *     56  zeros
 *     60  u32  checksum of what comes before
 */

import { crc32 } from 'node:zlib'
import { CorruptionError, FormatVersionError } from '../base/index.ts'
import { numberedName } from '../files/index.ts'

export const headerBytes = 64
export const journalIdBytes = 16
const magic = Buffer.from('HOLDFAST')
const version = 2

export const journalKinds = ['log', 'state machine'] as const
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
  return kind && { kind, journalId: Buffer.from(id, 'hex') }
}

export function segmentName(sequence: number): string {
  return numberedName('segment', sequence)
}

/** What the checksums of a segment's records start from: no two segments of a journal have the same. */
export function seedOf({ journalId, sequence }: Pick<SegmentHeader, 'journalId' | 'sequence'>): number {
  const bytes = Buffer.alloc(8)
  bytes.writeBigUInt64LE(BigInt(sequence))
  return crc32(bytes, crc32(journalId))
}

export function encodeHeader(
  bytes: Buffer,
  { kind, journalId, sequence, fileBytes, reserveBytes = 0 }: SegmentHeader,
): void {
  bytes.fill(0, 0, headerBytes)
  magic.copy(bytes)
  bytes.writeUInt32LE(version, 8)
  bytes.writeUInt32LE(journalKinds.indexOf(kind), 12)
  journalId.copy(bytes, 16)
  bytes.writeBigUInt64LE(BigInt(sequence), 32)
  bytes.writeBigUInt64LE(BigInt(fileBytes), 40)
  bytes.writeBigUInt64LE(BigInt(reserveBytes), 48)
  bytes.writeUInt32LE(crc32(bytes.subarray(0, 60)), 60)
}

/** `undefined` when `bytes` do not begin with a whole header. @throws {FormatVersionError} a later version wrote it */
export function decodeHeader(log: string, bytes: Buffer): SegmentHeader | undefined {
  if (bytes.length < headerBytes || crc32(bytes.subarray(0, 60)) !== bytes.readUInt32LE(60)) return undefined
  if (magic.compare(bytes, 0, magic.length) !== 0) return undefined
  const found = bytes.readUInt32LE(8)
  if (found !== version) throw new FormatVersionError(log, found, version, 'a segment')
  return {
    kind: journalKinds[bytes.readUInt32LE(12)] ?? 'log',
    journalId: Buffer.from(bytes.subarray(16, 32)),
    sequence: Number(bytes.readBigUInt64LE(32)),
    fileBytes: Number(bytes.readBigUInt64LE(40)),
    reserveBytes: Number(bytes.readBigUInt64LE(48)) || undefined,
  }
}

/** Why a segment with `header` does not belong where it was found; `undefined` when it does. */
export function misfitOf(
  header: SegmentHeader | undefined,
  expected: Omit<SegmentHeader, 'fileBytes'>,
  fileBytes: number,
): string | undefined {
  if (header === undefined) return 'has a damaged header'
  if (header.kind !== expected.kind) return `belongs to a ${header.kind}`
  if (!header.journalId.equals(expected.journalId)) return 'belongs to another store'
  if (header.sequence !== expected.sequence) return `is segment ${header.sequence} under another name`
  if (header.fileBytes !== fileBytes) return `has ${fileBytes} bytes instead of ${header.fileBytes}`
  return undefined
}

export function segmentDamage(
  log: string,
  sequence: number,
  what: string,
  offset: number | undefined = undefined,
  index: number | undefined = undefined,
): CorruptionError {
  const file = segmentName(sequence)
  return new CorruptionError({ log, file, offset, index }, `${file} ${what}`)
}
