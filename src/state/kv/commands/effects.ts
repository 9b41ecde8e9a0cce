/**
 * Records the effect of a command, so that replay never has to re-evaluate a condition. `FileStateMachine`
 * writes these records to its journal, and the rolling checksum is computed over them.
 *
 * Layout: u8 result code, u8 kind, and a body. A put has a row, as in `row-codec.ts`. A delete or touch has
 * u64 expireAt (0 for a delete), u16 key length and the key. A quota has its u64 size.
 */
import { privateSlab, readU16, readU64, writeU16, writeU64 } from '../../../base/codec/index.ts'
import { decodeRow, rowBytes, writeRow } from './row-codec.ts'
import type { Row } from './values.ts'

/**
 * Result codes of commands. Add new codes only at the end, because their positions are stored and feed
 * the rolling checksum.
 */
export const resultCodes = [
  'OK',
  'CAS_MISMATCH',
  'NOT_FOUND',
  'KEY_EMPTY',
  'KEY_TOO_LONG',
  'VALUE_TOO_LARGE',
  'TTL_INVALID',
  'MALFORMED',
  'QUOTA_EXCEEDED',
] as const
Object.freeze(resultCodes)

/** The outcome of a command. It is the same on every replica. */
export type ResultCode = (typeof resultCodes)[number]

export type Effect =
  | { readonly kind: 'none' }
  /** Inserts or replaces the row. */
  | { readonly kind: 'put'; readonly row: Row }
  | { readonly kind: 'delete'; readonly key: Uint8Array }
  /** Updates only the row's expiry time. */
  | { readonly kind: 'touch'; readonly key: Uint8Array; readonly expireAt: number }
  | { readonly kind: 'quota'; readonly quotaBytes: number }

export const noEffect: Effect = { kind: 'none' }

const effectKinds = ['none', 'put', 'delete', 'touch', 'quota'] as const
const offsets = { code: 0, kind: 1, body: 2, keyBytes: 10, key: 12 } as const
const quotaRecordBytes = offsets.body + 8

export function encodeEffect(code: ResultCode, effect: Effect): Uint8Array {
  const bytes = privateSlab.allocate(effectBytes(effect))
  bytes[offsets.code] = resultCodes.indexOf(code)
  bytes[offsets.kind] = effectKinds.indexOf(effect.kind)
  if (effect.kind === 'put') writeRow(bytes, offsets.body, effect.row)
  else if (effect.kind === 'quota') writeU64(bytes, offsets.body, effect.quotaBytes)
  else if (effect.kind !== 'none') {
    writeU64(bytes, offsets.body, effect.kind === 'touch' ? effect.expireAt : 0)
    writeU16(bytes, offsets.keyBytes, effect.key.length)
    bytes.set(effect.key, offsets.key)
  }
  return bytes
}

/**
 * Decodes the record at offset `from` without copying. Returns `undefined` if it is truncated or malformed.
 */
export function decodeEffect(bytes: Uint8Array, from: number): Effect | undefined {
  const kind = effectKinds[bytes[from + offsets.kind] ?? -1]
  if (kind === 'none') return noEffect
  if (kind === 'put') {
    const decoded = decodeRow(bytes, from + offsets.body)
    return decoded && { kind, row: decoded.row }
  }
  if (kind === 'quota') {
    if (from + quotaRecordBytes > bytes.length) return undefined
    return { kind, quotaBytes: readU64(bytes, from + offsets.body) }
  }
  if (kind === undefined || from + offsets.key > bytes.length) return undefined
  const to = from + offsets.key + readU16(bytes, from + offsets.keyBytes)
  if (to > bytes.length) return undefined
  const key = bytes.subarray(from + offsets.key, to)
  return kind === 'delete' ? { kind, key } : { kind, key, expireAt: readU64(bytes, from + offsets.body) }
}

/** Returns the size of the effect's record. */
export function effectBytes(effect: Effect): number {
  if (effect.kind === 'none') return offsets.body
  if (effect.kind === 'quota') return quotaRecordBytes
  return effect.kind === 'put' ? offsets.body + rowBytes(effect.row) : offsets.key + effect.key.length
}
