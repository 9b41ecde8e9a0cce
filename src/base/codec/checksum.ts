import { crc32 as zlibCrc32 } from 'node:zlib'
import { maxHeapArrayBytes } from './heap-arrays.ts'

/** The remainder of each byte. zlib computes it, so that the two cannot disagree on the polynomial. */
const remainders = Int32Array.from({ length: 256 }, (_, byte) => ~zlibCrc32(Uint8Array.of(byte), 0xffffffff))

const addByte = (crc: number, byte: number): number =>
  (remainders[(crc ^ byte) & 0xff] as number) ^ (crc >>> 8)

/**
 * Computes the CRC-32 (IEEE 802.3) of `bytes`. Unlike `zlib.crc32`, it is safe for small arrays, and faster. zlib
 * also loses the seed for an empty array with no backing memory.
 *
 * @param seed The checksum of the preceding bytes, or 0 to start a new checksum.
 */
export function crc32(bytes: Uint8Array, seed: number): number {
  if (bytes.length > maxHeapArrayBytes) return zlibCrc32(bytes, seed)
  let crc = ~seed
  for (let at = 0; at < bytes.length; at++) crc = addByte(crc, bytes[at] as number)
  return ~crc >>> 0
}

/** Like {@link crc32}, for the bytes `[from, to)` of `view`. Recovery calls it twice for each of millions of records. */
export function crc32OfRange(view: DataView, from: number, to: number, seed: number): number {
  // `Buffer#subarray` would cost as much as checksumming a small record.
  if (to - from > maxHeapArrayBytes)
    return zlibCrc32(new Uint8Array(view.buffer, view.byteOffset + from, to - from), seed)
  let crc = ~seed
  for (let at = from; at < to; at++) crc = addByte(crc, view.getUint8(at))
  return ~crc >>> 0
}
