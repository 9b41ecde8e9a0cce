/**
 * Packs a row into a single value, for LMDB and its write buffer. This shortens V8's garbage collection
 * pauses, which grow with the number of live objects: a `Row` is about six objects, but a short packed row is
 * one string.
 *
 * Layout: u64 createRevision, u64 modRevision, u64 expireAt (0 for no TTL), value. The key is stored
 * separately.
 */
import { privateSlab, readU64, writeU64 } from '../../../base/codec/index.ts'
import { type Row, stringToKey } from './values.ts'

const offsets = { createRevision: 0, modRevision: 8, expireAt: 16, value: 24 } as const

/** Size of a packed row with an empty value. */
export const minPackedBytes: number = offsets.value

/**
 * Largest value packed as a string. Larger values use off-heap buffers, because V8's heap is limited in size
 * and its collector copies objects. For large values the extra objects matter little.
 */
const maxStringValueBytes = 512

/** Scratch buffer for assembling a short row before converting it to a string. */
const scratch = Buffer.allocUnsafeSlow(offsets.value + maxStringValueBytes)

/** An immutable packed row. The string form is Latin-1, with one character per byte. */
export type PackedRow = string | Uint8Array

/** Packs `row`, copying its value. */
export function packRow(row: Row): PackedRow {
  const size = offsets.value + row.value.length
  const isShort = row.value.length <= maxStringValueBytes
  const bytes = isShort ? scratch : new Uint8Array(size)
  writeU64(bytes, offsets.createRevision, row.createRevision)
  writeU64(bytes, offsets.modRevision, row.modRevision)
  writeU64(bytes, offsets.expireAt, row.expireAt ?? 0)
  bytes.set(row.value, offsets.value)
  return isShort ? scratch.toString('latin1', 0, size) : bytes
}

/** Unpacks a row into new buffers that the caller owns. */
export function unpackRow(keyString: string, packed: PackedRow): Row {
  const row = viewPackedRow(packed, stringToKey(keyString))
  return { ...row, value: new Uint8Array(row.value) }
}

/**
 * Unpacks a row whose value may be a view into a shared buffer. This avoids the allocation that dominates the
 * cost of {@link unpackRow}.
 */
export function viewPackedRow(packed: PackedRow, key: Uint8Array): Row {
  const bytes = packedRowToBytes(packed)
  const expireAt = readU64(bytes, offsets.expireAt)
  return {
    key,
    value: bytes.subarray(offsets.value),
    createRevision: readU64(bytes, offsets.createRevision),
    modRevision: readU64(bytes, offsets.modRevision),
    expireAt: expireAt === 0 ? undefined : expireAt,
  }
}

/** Returns the stored encoding, which may be a view into a shared buffer. */
export function packedRowToBytes(packed: PackedRow): Uint8Array {
  return typeof packed === 'string' ? privateSlab.encode(packed, 'latin1') : packed
}

export function packedValueLength(packed: PackedRow): number {
  return packed.length - offsets.value
}
