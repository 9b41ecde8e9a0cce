/** A lease as bytes, which sort as leases do: u64 `expireAt`, then the key. */
import { readU64, writeU64 } from '../../codec/index.ts'
import type { Lease } from './values.ts'

export function leaseKey({ expireAt, key }: Lease): Uint8Array {
  const bytes = new Uint8Array(8 + key.length)
  writeU64(bytes, 0, expireAt)
  bytes.set(key, 8)
  return bytes
}

export function decodeLeaseKey(bytes: Uint8Array): Lease {
  return { expireAt: readU64(bytes, 0), key: new Uint8Array(bytes.subarray(8)) }
}
