/**
 * The record formats of a generation's three databases. Integers are big-endian.
 *
 * - `state.rows` maps each key to a row (see `packed-row.ts`) in a checksummed frame.
 * - `state.leases` is the expiry index. Keys are a u64 expiry time followed by the row key. Values are empty.
 * - `state.meta` holds the framed records `applied`, `membership` and `format`.
 */
import { readU32, readU64, writeU32, writeU64 } from '../../codec/index.ts'
import type { AppliedState, StateFormat, StoredCounts } from '../core/values.ts'

export const stateDatabaseNames = ['state.rows', 'state.leases', 'state.meta'] as const

export const stateMetaKeys: Readonly<Record<'applied' | 'membership' | 'format', Uint8Array>> = {
  applied: Buffer.from('applied'),
  membership: Buffer.from('membership'),
  format: Buffer.from('format'),
}

export const formatVersion = 1
const appliedBytes = 52
export const noValue: Uint8Array = new Uint8Array()

export function encodeApplied(
  { index, term, clock, rollingChecksum }: AppliedState,
  counts: StoredCounts,
): Uint8Array {
  const bytes = new Uint8Array(appliedBytes)
  writeU64(bytes, 0, index)
  writeU64(bytes, 8, term)
  writeU64(bytes, 16, clock)
  writeU32(bytes, 24, rollingChecksum)
  writeU64(bytes, 28, counts.keys)
  writeU64(bytes, 36, counts.expiringKeys)
  writeU64(bytes, 44, counts.bytes)
  return bytes
}

export function decodeApplied(
  bytes: Uint8Array,
): { readonly applied: AppliedState; readonly counts: StoredCounts } | undefined {
  if (bytes.length !== appliedBytes) return undefined
  const applied = {
    index: readU64(bytes, 0),
    term: readU64(bytes, 8),
    clock: readU64(bytes, 16),
    rollingChecksum: readU32(bytes, 24),
  }
  const counts = { keys: readU64(bytes, 28), expiringKeys: readU64(bytes, 36), bytes: readU64(bytes, 44) }
  return { applied: Object.freeze(applied), counts }
}

export function encodeFormat({ clusterId, isTtlEnabled }: StateFormat): Uint8Array {
  const version = new Uint8Array(5)
  writeU32(version, 0, formatVersion)
  version[4] = isTtlEnabled ? 1 : 0
  return Buffer.concat([version, Buffer.from(clusterId)])
}

export function decodeFormat(bytes: Uint8Array): { readonly version: number; readonly format: StateFormat } {
  const clusterId = Buffer.from(bytes.subarray(5)).toString()
  return { version: readU32(bytes, 0), format: Object.freeze({ clusterId, isTtlEnabled: bytes[4] === 1 }) }
}
