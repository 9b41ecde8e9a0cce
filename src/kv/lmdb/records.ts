/**
 * What is stored in a generation's three databases. `rows`: key to a framed row, as `packed-row.ts` has it. `leases`: u64 expireAt and
 * key, to nothing. `meta`: `applied`, `membership`, `format`, framed. Numbers are big-endian.
 */
import { readU32, readU64, writeU32, writeU64 } from '../../codec/index.ts'
import type { AppliedState, StateFormat, StoredCounts } from '../core/values.ts'

export const databaseNames = ['state.rows', 'state.leases', 'state.meta'] as const

export const metaKeys: Readonly<Record<'applied' | 'membership' | 'format', Uint8Array>> = {
  applied: Buffer.from('applied'),
  membership: Buffer.from('membership'),
  format: Buffer.from('format'),
}

export const formatVersion = 1
const appliedBytes = 52
export const noValue: Uint8Array = new Uint8Array()

export function encodeApplied({ index, term, clock, chain }: AppliedState, counts: StoredCounts): Uint8Array {
  const bytes = new Uint8Array(appliedBytes)
  writeU64(bytes, 0, index)
  writeU64(bytes, 8, term)
  writeU64(bytes, 16, clock)
  writeU32(bytes, 24, chain)
  writeU64(bytes, 28, counts.keys)
  writeU64(bytes, 36, counts.leases)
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
    chain: readU32(bytes, 24),
  }
  const counts = { keys: readU64(bytes, 28), leases: readU64(bytes, 36), bytes: readU64(bytes, 44) }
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
