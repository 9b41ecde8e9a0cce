import { crc32 as zlibCrc32 } from 'node:zlib'

/**
 * Computes the CRC-32 (IEEE 802.3) of `bytes`.
 *
 * @param seed The checksum of the preceding bytes, or 0 to start a new checksum.
 */
export function crc32(bytes: Uint8Array, seed: number): number {
  // For an empty array with no backing memory, zlib returns 0 instead of the seed.
  return bytes.length === 0 ? seed : zlibCrc32(bytes, seed)
}
