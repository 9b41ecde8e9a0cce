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
import { type Chunk, lengthBytes, writeWord } from '../packed-entries.ts'

const fixedBytes = 16

/** The consecutive entries that share a record. */
export interface RecordPart extends Chunk {
  /** The log index of the first entry. */
  readonly from: number
  /** Length of the record's body. */
  readonly bodyBytes: number
}

const noEntries: Chunk = { count: 0, bytes: new Uint8Array(0) }

export function toPart(from: number, { count, bytes }: Chunk, changeBytes: number): RecordPart {
  return { from, count, bytes, bodyBytes: fixedBytes + changeBytes + bytes.length }
}

/** Splits a commit into records. A commit without entries still gets one, to carry its change. */
export function splitIntoRecords(runs: readonly EntryRun[], changeBytes: number): RecordPart[] {
  if (runs.length === 0) return [toPart(0, noEntries, changeBytes)]
  const parts: RecordPart[] = []
  for (const run of runs) {
    let { from } = run
    for (const chunk of run.entries.chunks) {
      parts.push(toPart(from, chunk, parts.length === 0 ? changeBytes : 0))
      from += chunk.count
    }
  }
  return parts
}

/** Writes a record's body into the segment buffer at `offset`. */
export function writePart(
  { bytes, view }: SegmentBytes,
  offset: number,
  part: RecordPart,
  change: Uint8Array | undefined,
): void {
  let at = offset + lengthBytes
  view.setUint32(offset, change?.length ?? 0, true)
  if (change !== undefined) {
    bytes.set(change, at)
    at += change.length
  }
  at = writeIndex(bytes, part.from, at)
  view.setUint32(at, part.count, true)
  bytes.set(part.bytes, at + 4)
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

/** Writes a u64, and returns the offset after it. */
export function writeIndex(bytes: Uint8Array, index: number, at: number): number {
  return writeWord(bytes, Math.floor(index / 2 ** 32), writeWord(bytes, index >>> 0, at))
}

export function readIndex(bytes: Buffer, at: number): number {
  return bytes.readUInt32LE(at) + bytes.readUInt32LE(at + 4) * 2 ** 32
}
