/**
 * Format of the log's record bodies. A commit has one or more parts, one per journal record. Integers are
 * little-endian.
 *
 *     u32  length of the change: 0 in an append-only commit, and in every record but a commit's first
 *          the change: see `encodeChange`
 *     u64  index of the first entry in this record
 *     u32  number of entries
 *          for each entry: u32 length, then its bytes
 *
 * A record holds at most 16 KiB of entries, or a single larger entry. This bounds read amplification, because
 * reading one entry verifies its entire record.
 */
import type { SegmentBytes } from '../../journal/index.ts'
import type { EntryRun } from '../backend.ts'

export const maxEntryBytesPerRecord: number = 16 * 1024
export const lengthBytes = 4
const fixedBytes = 16

/** The consecutive entries that share a record: positions `[start, end)` of `entries`. */
export interface RecordPart {
  /** The log index of `entries[start]`. */
  readonly from: number
  readonly entries: readonly Uint8Array[]
  readonly start: number
  readonly end: number
  /** Length of the record's body. */
  readonly bodyBytes: number
}

const noEntries: readonly Uint8Array[] = []

/** Splits a commit into records. A commit without entries still gets one, to carry its change. */
export function splitIntoRecords(
  runs: readonly Omit<EntryRun, 'bytes'>[],
  changeBytes: number,
): RecordPart[] {
  const parts: RecordPart[] = []
  for (const { from, entries } of runs) {
    for (let start = 0, end = 0; start < entries.length; start = end) {
      let bytes = 0
      for (; end < entries.length; end++) {
        const length = lengthBytes + (entries[end] as Uint8Array).length
        if (end > start && bytes + length > maxEntryBytesPerRecord) break
        bytes += length
      }
      const bodyBytes = fixedBytes + bytes + (parts.length === 0 ? changeBytes : 0)
      parts.push({ from: from + start, entries, start, end, bodyBytes })
    }
  }
  if (parts.length === 0)
    parts.push({ from: 0, entries: noEntries, start: 0, end: 0, bodyBytes: fixedBytes + changeBytes })
  return parts
}

/** Writes a record's body into the segment buffer at `offset`. */
export function writePart(
  { bytes, view }: SegmentBytes,
  offset: number,
  { from, entries, start, end }: RecordPart,
  change: Uint8Array | undefined,
): void {
  let at = offset + lengthBytes
  view.setUint32(offset, change?.length ?? 0, true)
  if (change !== undefined) {
    bytes.set(change, at)
    at += change.length
  }
  // setUint32 keeps the low 32 bits.
  view.setUint32(at, from, true)
  view.setUint32(at + 4, from / 2 ** 32, true)
  view.setUint32(at + 8, end - start, true)
  at += 12
  for (let position = start; position < end; position++) {
    const entry = entries[position] as Uint8Array
    view.setUint32(at, entry.length, true)
    bytes.set(entry, at + lengthBytes)
    at += lengthBytes + entry.length
  }
}

/** A decoded record body. */
interface DecodedPart {
  readonly change: Buffer | undefined
  /** The index of the first entry. */
  readonly from: number
  readonly count: number
  /** The offset of the first entry's length prefix in the body. */
  readonly entriesAt: number
}

export function readPart(body: Buffer): DecodedPart {
  const changeBytes = body.readUInt32LE(0)
  const at = lengthBytes + changeBytes
  return {
    change: changeBytes === 0 ? undefined : body.subarray(lengthBytes, at),
    from: readIndex(body, at),
    count: body.readUInt32LE(at + 8),
    entriesAt: at + 12,
  }
}

/** Decodes an unverified body, so the result may be wrong. Returns `undefined` if the body is too short. */
export function uncheckedPart(body: Buffer): DecodedPart | undefined {
  return body.length >= fixedBytes && body.readUInt32LE(0) <= body.length - fixedBytes
    ? readPart(body)
    : undefined
}

/** Returns the offset of the length prefix that lies `count` entries after the one at `offset`. */
export function skipEntries(bytes: Buffer, offset: number, count: number): number {
  let at = offset
  for (let skipped = 0; skipped < count; skipped++) at += lengthBytes + bytes.readUInt32LE(at)
  return at
}

export function writeIndex(bytes: Buffer, index: number, at: number): number {
  bytes.writeUInt32LE(index >>> 0, at)
  return bytes.writeUInt32LE(Math.floor(index / 2 ** 32), at + 4)
}

export function readIndex(bytes: Buffer, at: number): number {
  return bytes.readUInt32LE(at) + bytes.readUInt32LE(at + 4) * 2 ** 32
}
