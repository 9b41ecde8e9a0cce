/** Checksums, frames and binary encodings. */
export { crc32, crc32OfRange } from './checksum.ts'
export { bytesCodec, type Codec, createCborCodec, createTransientCborCodec } from './codec.ts'
export { compareBytes } from './compare-bytes.ts'
export {
  decodeFrame,
  decodeFrameInPlace,
  encodeFrame,
  encodeFrameInPlace,
  type FrameError,
  formatFrameError,
  frameOverheadBytes,
  frameVersion,
} from './frame.ts'
export { GrowingBuffer } from './growing-buffer.ts'
export { readU16, readU32, readU64, writeU16, writeU32, writeU64 } from './integers.ts'
export { privateSlab, Slab } from './slab.ts'
