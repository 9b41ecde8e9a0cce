/** Unsigned integer encoding. It is big-endian so that encoded keys sort in numeric order. */

const twoTo32 = 2 ** 32

/** Writes a non-negative safe integer as 8 bytes at `offset`. */
export function writeU64(bytes: Uint8Array, offset: number, value: number): void {
  // The shifts in `writeU32` reduce modulo 2^32, which avoids the cost of `%`.
  writeU32(bytes, offset, value / twoTo32)
  writeU32(bytes, offset + 4, value)
}

/** Reads 8 bytes at `offset`. Values above 2^53 - 1 lose precision and fail `Number.isSafeInteger`. */
export function readU64(bytes: Uint8Array, offset: number): number {
  return readU32(bytes, offset) * twoTo32 + readU32(bytes, offset + 4)
}

/** Writes the integer part of `value`, modulo 2^32, as 4 bytes at `offset`. */
export function writeU32(bytes: Uint8Array, offset: number, value: number): void {
  bytes[offset] = value >>> 24
  bytes[offset + 1] = value >>> 16
  bytes[offset + 2] = value >>> 8
  bytes[offset + 3] = value
}

/** Reads 4 bytes at `offset`, without a bounds check. */
export function readU32(bytes: Uint8Array, offset: number): number {
  return (
    (((bytes[offset] as number) << 24) |
      ((bytes[offset + 1] as number) << 16) |
      ((bytes[offset + 2] as number) << 8) |
      (bytes[offset + 3] as number)) >>>
    0
  )
}

/** Writes an integer from 0 to 65,535 as 2 bytes at `offset`. */
export function writeU16(bytes: Uint8Array, offset: number, value: number): void {
  bytes[offset] = value >>> 8
  bytes[offset + 1] = value
}

/** Reads 2 bytes at `offset`, without a bounds check. */
export function readU16(bytes: Uint8Array, offset: number): number {
  return ((bytes[offset] as number) << 8) | (bytes[offset + 1] as number)
}
