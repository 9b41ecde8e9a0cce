/** A membership as bytes: u64 index and u64 term of the entry that said so, then what it said. */
import { readU64, writeU64 } from '../../codec/index.ts'
import type { Membership } from './values.ts'

export function encodeMembership({ at, bytes }: Membership): Uint8Array {
  const record = new Uint8Array(16 + bytes.length)
  writeU64(record, 0, at.index)
  writeU64(record, 8, at.term)
  record.set(bytes, 16)
  return record
}

/** A copy. `undefined`: it is cut short. */
export function decodeMembership(record: Uint8Array): Membership | undefined {
  if (record.length < 16) return undefined
  const at = { index: readU64(record, 0), term: readU64(record, 8) }
  return Object.freeze({ at, bytes: new Uint8Array(record.subarray(16)) })
}
