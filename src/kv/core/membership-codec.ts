/** Membership encoding: u64 index and u64 term of the `config` entry, then its payload. */
import { readU64, writeU64 } from '../../codec/index.ts'
import type { AppliedMembership } from './values.ts'

export function encodeMembership({ at, bytes }: AppliedMembership): Uint8Array {
  const record = new Uint8Array(16 + bytes.length)
  writeU64(record, 0, at.index)
  writeU64(record, 8, at.term)
  record.set(bytes, 16)
  return record
}

/** Decodes a record, copying its payload. Returns `undefined` if the record is truncated. */
export function decodeMembership(record: Uint8Array): AppliedMembership | undefined {
  if (record.length < 16) return undefined
  const at = { index: readU64(record, 0), term: readU64(record, 8) }
  return Object.freeze({ at, bytes: new Uint8Array(record.subarray(16)) })
}
