/**
 * Self-contained row encoding: u16 key length, u32 value length, u64 createRevision, u64 modRevision, u64
 * expireAt (0 for no TTL), key, value. Integers are big-endian. The enclosing record, page or block provides
 * the checksum.
 */
import { readU16, readU32, readU64, writeU16, writeU32, writeU64 } from '../../../base/codec/index.ts'
import type { Row } from './values.ts'

const offsets = {
  keyBytes: 0,
  valueBytes: 2,
  createRevision: 6,
  modRevision: 14,
  expireAt: 22,
  key: 30,
} as const

export const rowHeaderBytes: number = offsets.key

export function rowBytes(row: Row): number {
  return offsets.key + row.key.length + row.value.length
}

/** Writes `row` at offset `from` and returns the end offset. The caller must reserve enough space. */
export function writeRow(bytes: Uint8Array, from: number, row: Row): number {
  writeU16(bytes, from, row.key.length)
  writeU32(bytes, from + offsets.valueBytes, row.value.length)
  writeU64(bytes, from + offsets.createRevision, row.createRevision)
  writeU64(bytes, from + offsets.modRevision, row.modRevision)
  writeU64(bytes, from + offsets.expireAt, row.expireAt ?? 0)
  bytes.set(row.key, from + offsets.key)
  bytes.set(row.value, from + offsets.key + row.key.length)
  return from + rowBytes(row)
}

interface DecodedRow {
  readonly row: Row
  /** End offset of the row. */
  readonly to: number
}

/** Decodes the row at offset `from` without copying. Returns `undefined` if it is truncated. */
export function decodeRow(bytes: Uint8Array, from: number): DecodedRow | undefined {
  if (from + offsets.key > bytes.length) return undefined
  const to = rowEnd(bytes, from)
  return to > bytes.length ? undefined : { row: rowAt(bytes, from), to }
}

/** Decodes a row without copying or checking bounds. Pass `key`, if known, to avoid allocating a view. */
export function rowAt(bytes: Uint8Array, from: number, key?: Uint8Array): Row {
  const valueFrom = from + offsets.key + readU16(bytes, from)
  const expireAt = readU64(bytes, from + offsets.expireAt)
  return {
    key: key ?? bytes.subarray(from + offsets.key, valueFrom),
    value: bytes.subarray(valueFrom, rowEnd(bytes, from)),
    createRevision: readU64(bytes, from + offsets.createRevision),
    modRevision: readU64(bytes, from + offsets.modRevision),
    expireAt: expireAt === 0 ? undefined : expireAt,
  }
}

/** Returns the end offset of the row that starts at `from`. */
export function rowEnd(bytes: Uint8Array, from: number): number {
  return from + offsets.key + readU16(bytes, from) + readU32(bytes, from + offsets.valueBytes)
}

/**
 * Compares the key of the row at `from` with `keyString`, skipping a known common prefix of `sharedBytes`.
 *
 * @returns 0 if the keys are equal. Otherwise the 1-based position of the first differing byte, negated if
 *   the row's key sorts first.
 */
export function compareKeyAt(
  bytes: Uint8Array,
  from: number,
  keyString: string,
  sharedBytes: number,
): number {
  const keyBytes = readU16(bytes, from)
  const common = Math.min(keyBytes, keyString.length)
  const key = from + offsets.key
  for (let position = sharedBytes; position < common; position++) {
    const difference = (bytes[key + position] as number) - keyString.charCodeAt(position)
    if (difference !== 0) return Math.sign(difference) * (position + 1)
  }
  return Math.sign(keyBytes - keyString.length) * (common + 1)
}
