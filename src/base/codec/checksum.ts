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

/** Up to this size, a loop is faster than a call into zlib. */
const maxLoopBytes = 64

/** The remainder of each byte. zlib computes it, so that the two cannot disagree on the polynomial. */
const remainders = Int32Array.from({ length: 256 }, (_, byte) => ~zlibCrc32(Uint8Array.of(byte), 0xffffffff))

/** Like {@link crc32}, for the bytes `[from, to)` of `view`. Recovery calls it twice for each of millions of records. */
export function crc32OfRange(view: DataView, from: number, to: number, seed: number): number {
  // `Buffer#subarray` would cost as much as checksumming a small record.
  if (to - from > maxLoopBytes)
    return zlibCrc32(new Uint8Array(view.buffer, view.byteOffset + from, to - from), seed)
  let crc = ~seed
  for (let at = from; at < to; at++)
    crc = (remainders[(crc ^ view.getUint8(at)) & 0xff] as number) ^ (crc >>> 8)
  return ~crc >>> 0
}
