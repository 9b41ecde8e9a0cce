/** Keys of the expiry index: u64 `expireAt`, then the row key. Byte order matches `compareExpiries`. */
import { readU64, writeU64 } from '../../../base/codec/index.ts'
import type { ExpiryEntry } from './values.ts'

export function encodeExpiryKey({ expireAt, key }: ExpiryEntry): Uint8Array {
  const bytes = new Uint8Array(8 + key.length)
  writeU64(bytes, 0, expireAt)
  bytes.set(key, 8)
  return bytes
}

export function decodeExpiryKey(bytes: Uint8Array): ExpiryEntry {
  return { expireAt: readU64(bytes, 0), key: new Uint8Array(bytes.subarray(8)) }
}
