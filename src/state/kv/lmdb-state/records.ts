/**
 * The record formats of a generation's three databases. Integers are big-endian.
 *
 * - `state.rows` maps each key to a row (see `packed-row.ts`) in a checksummed frame.
 * - `state.expiries` is the expiry index. Keys are a u64 expiry time followed by the row key. Values are
 *   frames without a payload, whose checksum covers the key.
 * - `state.meta` holds two framed records: `applied` (position, totals and u32 version sum) and `format` (u32
 *   version, store ID).
 */
import { readU32, writeU32 } from '../../../base/codec/index.ts'
import { countsBytes, decodeCounts, encodeCounts } from '../commands/row-counter.ts'
import {
  type AppliedState,
  appliedBytes,
  decodeApplied,
  encodeApplied,
  type StoredCounts,
} from '../commands/values.ts'

export const stateDatabaseNames = ['state.rows', 'state.expiries', 'state.meta'] as const

export const stateMetaKeys: Readonly<Record<'applied' | 'format', Uint8Array>> = {
  applied: new TextEncoder().encode('applied'),
  format: new TextEncoder().encode('format'),
}

export const formatVersion = 4
export const noValue: Uint8Array = new Uint8Array()

export function encodeAppliedRecord(applied: AppliedState, counts: StoredCounts): Uint8Array {
  const versionSum = new Uint8Array(4)
  writeU32(versionSum, 0, counts.versionSum ?? 0)
  return Buffer.concat([encodeApplied(applied), encodeCounts(counts), versionSum])
}

/** Returns `undefined` if `bytes` has the wrong length. */
export function decodeAppliedRecord(
  bytes: Uint8Array,
): { readonly applied: AppliedState; readonly counts: StoredCounts } | undefined {
  if (bytes.length !== appliedBytes + countsBytes + 4) return undefined
  const versionSum = readU32(bytes, appliedBytes + countsBytes)
  return {
    applied: decodeApplied(bytes),
    counts: { ...decodeCounts(bytes.subarray(appliedBytes)), versionSum },
  }
}

export function encodeFormat(storeId: string): Uint8Array {
  const version = new Uint8Array(4)
  writeU32(version, 0, formatVersion)
  return Buffer.concat([version, Buffer.from(storeId)])
}
