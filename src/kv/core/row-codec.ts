/**
 * The bytes of a row, wherever it is stored or sent by itself: u16 length of the key, u32 length of the value, u64 createIndex,
 * u64 modIndex, u64 expireAt (0: never), key, value. Numbers are big-endian. No checksum: what is around it has one.
 */
import { readU16, readU32, readU64, writeU16, writeU32, writeU64 } from '../../codec/index.ts'
import type { Row } from './values.ts'

const at = { keyBytes: 0, valueBytes: 2, createIndex: 6, modIndex: 14, expireAt: 22, key: 30 } as const

export const rowHeaderBytes: number = at.key

export function rowBytes(row: Row): number {
  return at.key + row.key.length + row.value.length
}

/** Writes `row` into `bytes` at `from`, where there is room for it. Returns where it ends. */
export function writeRow(bytes: Uint8Array, from: number, row: Row): number {
  writeU16(bytes, from, row.key.length)
  writeU32(bytes, from + at.valueBytes, row.value.length)
  writeU64(bytes, from + at.createIndex, row.createIndex)
  writeU64(bytes, from + at.modIndex, row.modIndex)
  writeU64(bytes, from + at.expireAt, row.expireAt ?? 0)
  bytes.set(row.key, from + at.key)
  bytes.set(row.value, from + at.key + row.key.length)
  return from + rowBytes(row)
}

export interface FoundRow {
  readonly row: Row
  /** Where it ends. */
  readonly to: number
}

/** The row at `from`, whose key and value are parts of `bytes`. `undefined` when these end before it does. */
export function openRow(bytes: Uint8Array, from: number): FoundRow | undefined {
  if (from + at.key > bytes.length) return undefined
  const to = rowEnd(bytes, from)
  return to > bytes.length ? undefined : { row: rowAt(bytes, from), to }
}

/** As {@link openRow}, of a row that is known to be whole. `key`: its key, if the caller has it. */
export function rowAt(bytes: Uint8Array, from: number, key?: Uint8Array): Row {
  const valueFrom = from + at.key + readU16(bytes, from)
  const expireAt = readU64(bytes, from + at.expireAt)
  return {
    key: key ?? bytes.subarray(from + at.key, valueFrom),
    value: bytes.subarray(valueFrom, rowEnd(bytes, from)),
    createIndex: readU64(bytes, from + at.createIndex),
    modIndex: readU64(bytes, from + at.modIndex),
    expireAt: expireAt === 0 ? undefined : expireAt,
  }
}

/** Where the row at `from` ends. */
export function rowEnd(bytes: Uint8Array, from: number): number {
  return from + at.key + readU16(bytes, from) + readU32(bytes, from + at.valueBytes)
}

/**
 * Compares the key of the row at `from` with the key whose text is `text`. Their first `sameBytes` bytes are known to be the same.
 * Returns 0 if they are equal. Else it returns which byte differs, counted from 1, and negative if the row's key sorts first.
 */
export function compareKeyAt(bytes: Uint8Array, from: number, text: string, sameBytes: number): number {
  const keyBytes = readU16(bytes, from)
  const common = Math.min(keyBytes, text.length)
  const key = from + at.key
  for (let position = sameBytes; position < common; position++) {
    const difference = (bytes[key + position] as number) - text.charCodeAt(position)
    if (difference !== 0) return Math.sign(difference) * (position + 1)
  }
  return Math.sign(keyBytes - text.length) * (common + 1)
}
