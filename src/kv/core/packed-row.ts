/**
 * A row as one value: on LMDB, and while it waits to be written there. V8's collector holds the event loop longer for every object that
 * is alive. A `Row` is about six objects, and a short packed row is a single string.
 *
 * u64 createIndex, u64 modIndex, u64 expireAt (0: never), value. The key is what it is stored under.
 */
import { readU64, writeU64 } from '../../codec/index.ts'
import { bytesOfText, type Row } from './values.ts'

const at = { createIndex: 0, modIndex: 8, expireAt: 16, value: 24 } as const

/** With an empty value. */
export const packedBytesMin: number = at.value

/**
 * A longer value is kept outside of V8's heap, whose size is limited and whose objects are moved about; rows of such values are few for
 * their bytes.
 */
const textValueBytesMax = 512

/** Where a short row is put together before it becomes a string. */
const packing = Buffer.allocUnsafeSlow(at.value + textValueBytesMax)

/** As a string each character stands for a byte. Never changed. */
export type PackedRow = string | Uint8Array

/** Copies what it keeps of `row`. */
export function packRow(row: Row): PackedRow {
  const size = at.value + row.value.length
  const isText = row.value.length <= textValueBytesMax
  const bytes = isText ? packing : new Uint8Array(size)
  writeU64(bytes, at.createIndex, row.createIndex)
  writeU64(bytes, at.modIndex, row.modIndex)
  writeU64(bytes, at.expireAt, row.expireAt ?? 0)
  bytes.set(row.value, at.value)
  return isText ? packing.toString('latin1', 0, size) : bytes
}

/** The row whose key has the text `text`, in bytes of its own. */
export function unpackRow(text: string, packed: PackedRow): Row {
  const row = openRow(packed, bytesOfText(text))
  return { ...row, value: new Uint8Array(row.value) }
}

/** As {@link unpackRow}, of a value that may be a part of something larger: memory of its own takes longer than all the rest. */
export function openRow(packed: PackedRow, key: Uint8Array): Row {
  const bytes = bytesOfPacked(packed)
  const expireAt = readU64(bytes, at.expireAt)
  return {
    key,
    value: bytes.subarray(at.value),
    createIndex: readU64(bytes, at.createIndex),
    modIndex: readU64(bytes, at.modIndex),
    expireAt: expireAt === 0 ? undefined : expireAt,
  }
}

/** As they are stored. They may be a part of something larger. */
export function bytesOfPacked(packed: PackedRow): Uint8Array {
  return typeof packed === 'string' ? Buffer.from(packed, 'latin1') : packed
}

export function valueBytesOf(packed: PackedRow): number {
  return packed.length - at.value
}
