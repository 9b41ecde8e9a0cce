/**
 * Records the effects of an applied entry. A record holds effects instead of the command, so that replay
 * never has to re-evaluate a condition. `FileStateMachine` writes these records to its journal, and the
 * rolling checksum is computed over them.
 *
 * Layout: u64 index, u64 term, u64 clock after the entry, u8 result code, u8 effect count, then a u8 kind and
 * a body for each effect.
 */
import { crc32, readU16, readU32, readU64, writeU16, writeU32, writeU64 } from '../../codec/index.ts'
import type { LogId } from '../../raft/index.ts'
import { type ResultCode, resultCodes } from './result-codes.ts'
import { decodeRow, rowBytes, writeRow } from './row-codec.ts'
import type { AppliedState, Row } from './values.ts'

export type Effect =
  /** Inserts or replaces the row. */
  | { readonly kind: 'put'; readonly row: Row }
  /** Deletes the row. */
  | { readonly kind: 'delete'; readonly key: Uint8Array }
  /** Updates only the row's expiry time. */
  | { readonly kind: 'touch'; readonly key: Uint8Array; readonly expireAt: number }
  /** Replaces the membership as of this entry. */
  | { readonly kind: 'membership'; readonly bytes: Uint8Array }

export interface AppliedEntry extends LogId {
  /** Replicated clock after the entry. */
  readonly clock: number
  readonly code: ResultCode
  /** Effects in application order. Most entries have one. */
  readonly effects: readonly Effect[]
}

const headerBytes = 26
const effectKinds = ['put', 'delete', 'touch', 'membership'] as const

export function encodeAppliedEntry(entry: AppliedEntry): Uint8Array {
  const size = entry.effects.reduce((sum, effect) => sum + 1 + effectBytes(effect), headerBytes)
  const bytes = Buffer.allocUnsafe(size)
  writeU64(bytes, 0, entry.index)
  writeU64(bytes, 8, entry.term)
  writeU64(bytes, 16, entry.clock)
  bytes[24] = resultCodes.indexOf(entry.code)
  bytes[25] = entry.effects.length
  let offset = headerBytes
  for (const effect of entry.effects) {
    bytes[offset] = effectKinds.indexOf(effect.kind) + 1
    offset = writeEffect(bytes, offset + 1, effect)
  }
  return bytes
}

/**
 * Decodes the record at offset `from`. Keys and values are views into `bytes`.
 *
 * @returns The entry and its end offset, or `undefined` if the record is truncated or malformed.
 */
export function decodeAppliedEntry(
  bytes: Uint8Array,
  from: number,
): { readonly entry: AppliedEntry; readonly to: number } | undefined {
  if (from + headerBytes > bytes.length) return undefined
  const code = resultCodes[bytes[from + 24] ?? 0]
  if (code === undefined) return undefined
  const effects: Effect[] = []
  let to = from + headerBytes
  for (let count = bytes[from + 25] ?? 0; count > 0; count--) {
    const decoded = readEffect(bytes, to)
    if (decoded === undefined) return undefined
    effects.push(decoded.effect)
    to = decoded.to
  }
  const [index, term, clock] = [0, 8, 16].map((offset) => readU64(bytes, from + offset)) as [
    number,
    number,
    number,
  ]
  return { entry: { index, term, clock, code, effects }, to }
}

/**
 * Returns the applied state after `entry`, extending the rolling checksum with its record `encoded`. The
 * result is not frozen, because most results are intermediate states within a batch.
 */
export function advanceApplied(before: AppliedState, entry: AppliedEntry, encoded: Uint8Array): AppliedState {
  const { index, term, clock } = entry
  return { index, term, clock, rollingChecksum: crc32(encoded, before.rollingChecksum) }
}

function effectBytes(effect: Effect): number {
  switch (effect.kind) {
    case 'put':
      return rowBytes(effect.row)
    case 'delete':
      return 2 + effect.key.length
    case 'touch':
      return 10 + effect.key.length
    case 'membership':
      return 4 + effect.bytes.length
    default:
      return effect satisfies never
  }
}

/**
 * Writes the body of an effect and returns the end offset.
 *
 * - `put`: a row, as in `row-codec.ts`
 * - `delete`: u16 length, key
 * - `touch`: u64 expireAt, u16 length, key
 * - `membership`: u32 length, bytes
 */
function writeEffect(bytes: Uint8Array, offset: number, effect: Effect): number {
  switch (effect.kind) {
    case 'put':
      return writeRow(bytes, offset, effect.row)
    case 'delete':
      return writeKey(bytes, offset, effect.key)
    case 'touch':
      writeU64(bytes, offset, effect.expireAt)
      return writeKey(bytes, offset + 8, effect.key)
    case 'membership':
      writeU32(bytes, offset, effect.bytes.length)
      bytes.set(effect.bytes, offset + 4)
      return offset + 4 + effect.bytes.length
    default:
      return effect satisfies never
  }
}

function readEffect(
  bytes: Uint8Array,
  offset: number,
): { readonly effect: Effect; readonly to: number } | undefined {
  const kind = effectKinds[(bytes[offset] ?? 0) - 1]
  const from = offset + 1
  switch (kind) {
    case 'put': {
      const decoded = decodeRow(bytes, from)
      return decoded && { effect: { kind, row: decoded.row }, to: decoded.to }
    }
    case 'delete': {
      const key = readKey(bytes, from)
      return key && { effect: { kind, key }, to: from + 2 + key.length }
    }
    case 'touch': {
      const key = readKey(bytes, from + 8)
      return key && { effect: { kind, key, expireAt: readU64(bytes, from) }, to: from + 10 + key.length }
    }
    case 'membership': {
      const membership = from + 4 > bytes.length ? undefined : take(bytes, from + 4, readU32(bytes, from))
      return membership && { effect: { kind, bytes: membership }, to: from + 4 + membership.length }
    }
    case undefined:
      return undefined
    default:
      return kind satisfies never
  }
}

function writeKey(bytes: Uint8Array, offset: number, key: Uint8Array): number {
  writeU16(bytes, offset, key.length)
  bytes.set(key, offset + 2)
  return offset + 2 + key.length
}

function readKey(bytes: Uint8Array, offset: number): Uint8Array | undefined {
  if (offset + 2 > bytes.length) return undefined
  return take(bytes, offset + 2, readU16(bytes, offset))
}

function take(bytes: Uint8Array, from: number, count: number): Uint8Array | undefined {
  return from + count > bytes.length ? undefined : bytes.subarray(from, from + count)
}
