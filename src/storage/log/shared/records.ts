/**
 * Format of a shared journal's record bodies. Each is a label, followed by a part of a commit in the format of a single
 * log (see `entry-records.ts`). Integers are little-endian.
 *
 *     u32  kind of record: an index into `recordKinds`
 *     u48  log ID
 *     u48  generation of the entries
 */
import {
  type RecordHeader,
  readRecordBody,
  readRecordHeader,
  recordHeaderBytes,
  type SegmentBytes,
} from '../../journal/index.ts'
import { readPart } from '../commits/entry-records.ts'
import { lengthBytes, skipEntries, writeWord } from '../packed-entries.ts'
import type { EntryRecord } from './record-index.ts'

export const labelBytes = 16
export const counterBytes = 6

/**
 * - `write`: changes the log. The first record of the commit has the change.
 * - `copy`: repeats entries of an older record, and changes nothing.
 * - `create`: has the log's name in the place of a change.
 * - `remove`: has neither a change nor entries.
 */
const recordKinds = ['write', 'copy', 'create', 'remove'] as const

/** Says whose entries a record holds. Together with an index, it identifies one value forever. */
interface Owner {
  readonly logId: number
  readonly generation: number
}

export interface Label extends Owner {
  readonly kind: (typeof recordKinds)[number]
}

export function writeLabel({ bytes }: SegmentBytes, at: number, { kind, logId, generation }: Label): void {
  writeCounter(bytes, generation, writeCounter(bytes, logId, writeWord(bytes, recordKinds.indexOf(kind), at)))
}

/** The entries `[from, to)` that a record was written with. */
export interface WrittenEntries extends Owner {
  readonly from: number
  readonly to: number
}

/**
 * Reads whose entries a record holds, without verifying its body or creating a buffer for it. Returns `undefined`
 * if the body, or the part of it that has been read, is too short to tell.
 */
export function peekEntries(
  { view, base }: SegmentBytes,
  { offset, bodyBytes }: RecordHeader,
): WrittenEntries | undefined {
  const body = offset - base + recordHeaderBytes
  const end = Math.min(body + bodyBytes, view.byteLength)
  const change = body + labelBytes + lengthBytes
  if (change > end) return undefined
  const at = change + view.getUint32(body + labelBytes, true)
  if (at + 12 > end) return undefined
  const from = view.getUint32(at, true) + view.getUint32(at + 4, true) * 2 ** 32
  return {
    logId: readCounter(view, body + 4),
    generation: readCounter(view, body + 4 + counterBytes),
    from,
    to: from + view.getUint32(at + 8, true),
  }
}

/**
 * Returns a view of the live entries of `record`, which starts with the length prefix of the first. Returns
 * `undefined` if the record is corrupt, or does not hold exactly the live entries that `record` lists.
 *
 * `record` may come from a wrong index, and list too few entries. A rewrite would then copy only those, and
 * free the original with the rest.
 *
 * @param live The log and the range that `record` belongs to.
 */
export function verifiedEntries(
  stored: SegmentBytes,
  live: WrittenEntries,
  record: EntryRecord,
): Buffer | undefined {
  const header = readRecordHeader(stored, record.offset)
  const body = header && readRecordBody(stored, header)
  const written = header && peekEntries(stored, header)
  if (body === undefined || written === undefined) return undefined
  if (written.logId !== live.logId || written.generation !== live.generation) return undefined
  const [from, to] = [Math.max(written.from, live.from), Math.min(written.to, live.to)]
  if (from !== record.from || to !== record.to) return undefined
  const { entriesAt } = readPart(body.subarray(labelBytes))
  return body.subarray(skipEntries(body, labelBytes + entriesAt, from - written.from))
}

/** Writes a u48, and returns the offset after it. */
export function writeCounter(bytes: Uint8Array, counter: number, at: number): number {
  const high = Math.floor(counter / 2 ** 32)
  writeWord(bytes, counter >>> 0, at)
  bytes[at + 4] = high
  bytes[at + 5] = high >>> 8
  return at + counterBytes
}

export function readCounter(view: DataView, at: number): number {
  return view.getUint32(at, true) + view.getUint16(at + 4, true) * 2 ** 32
}

export function readLabel(body: Buffer): Label {
  return {
    kind: recordKinds[body.readUInt32LE(0)] as Label['kind'],
    logId: body.readUIntLE(4, counterBytes),
    generation: body.readUIntLE(4 + counterBytes, counterBytes),
  }
}
