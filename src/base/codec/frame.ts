/**
 * Checksummed frames: a 1-byte format version, a 4-byte big-endian CRC-32, then the payload.
 *
 * The checksum covers the version, the storage key and the payload, so it detects bit flips, torn writes and
 * values stored under the wrong key. Random corruption goes undetected with probability 2^-32.
 */

import { crc32 } from './checksum.ts'
import { readU32, writeU32 } from './integers.ts'
import { privateSlab } from './slab.ts'

export const frameVersion = 1
export const frameOverheadBytes = 5
const versionChecksum = crc32(Uint8Array.of(frameVersion), 0)

/** The reason a frame failed validation. */
export type FrameError =
  | { readonly kind: 'truncated'; readonly expectedBytes: number; readonly actualBytes: number }
  | { readonly kind: 'checksum'; readonly stored: number; readonly computed: number }
  | { readonly kind: 'version'; readonly found: number }

type FrameResult =
  | { readonly payload: Uint8Array; readonly error?: undefined }
  | { readonly payload?: undefined; readonly error: FrameError }

/**
 * Frames `payload` for storage under `key`. The bytes are copied.
 *
 * @param salt A u32 that is XORed into the checksum, to tell apart stores that have the same keys.
 */
export function encodeFrame(key: Uint8Array, payload: Uint8Array, salt = 0): Uint8Array {
  // A frame may wait for its transaction. Every byte is overwritten below.
  const frame = privateSlab.allocate(frameOverheadBytes + payload.length)
  frame[0] = frameVersion
  frame.set(payload, frameOverheadBytes)
  // Checksum the copy, because another thread may be modifying `payload`.
  writeU32(frame, 1, (checksum(frameVersion, key, frame.subarray(frameOverheadBytes)) ^ salt) >>> 0)
  return frame
}

/**
 * Turns the range [`start`, `end`) of `buffer` into a frame by filling in its header. The payload must
 * already be at `start` + {@link frameOverheadBytes}.
 *
 * @param rest The remainder of the payload, if it continues outside `buffer`.
 */
export function encodeFrameInPlace(
  key: Uint8Array,
  buffer: Uint8Array,
  start: number,
  end: number,
  rest: readonly Uint8Array[] = [],
): void {
  buffer[start] = frameVersion
  let computed = checksum(frameVersion, key, buffer.subarray(start + frameOverheadBytes, end))
  for (const chunk of rest) computed = crc32(chunk, computed)
  writeU32(buffer, start + 1, computed)
}

/** Validates a frame stored under `key` and returns a copy of its payload, or an error. Never throws. */
export function decodeFrame(key: Uint8Array, frame: Uint8Array, salt = 0): FrameResult {
  return frame.length < frameOverheadBytes
    ? truncated(frame)
    : checkFrame(key, frame, new Uint8Array(frame.subarray(frameOverheadBytes)), salt)
}

/**
 * Decodes like {@link decodeFrame}, but without copying. Do not modify `frame` while the payload is in use.
 */
export function decodeFrameInPlace(key: Uint8Array, frame: Uint8Array, salt = 0): FrameResult {
  return frame.length < frameOverheadBytes
    ? truncated(frame)
    : checkFrame(key, frame, frame.subarray(frameOverheadBytes), salt)
}

function truncated({ length }: Uint8Array): FrameResult {
  return { error: { kind: 'truncated', expectedBytes: frameOverheadBytes, actualBytes: length } }
}

function checkFrame(key: Uint8Array, frame: Uint8Array, payload: Uint8Array, salt: number): FrameResult {
  const version = frame[0] ?? 0
  const stored = (readU32(frame, 1) ^ salt) >>> 0
  const computed = checksum(frameVersion, key, payload)
  if (computed !== stored) {
    return version === frameVersion
      ? { error: { kind: 'checksum', stored, computed } }
      : { error: { kind: 'version', found: version } }
  }
  // The checksum matches the current version, so this is a corrupt version byte rather than a newer format.
  if (version !== frameVersion) {
    return { error: { kind: 'checksum', stored, computed: checksum(version, key, payload) } }
  }
  return { payload }
}

/** Formats a validation failure as a noun phrase for an error message. */
export function formatFrameError(error: FrameError): string {
  switch (error.kind) {
    case 'truncated':
      return `${error.actualBytes} bytes (expected at least ${error.expectedBytes})`
    case 'checksum':
      return `checksum ${hex(error.stored)} (expected ${hex(error.computed)})`
    case 'version':
      return `format version ${error.found}`
    default:
      return error satisfies never
  }
}

function checksum(version: number, key: Uint8Array, payload: Uint8Array): number {
  const seed = version === frameVersion ? versionChecksum : crc32(Uint8Array.of(version), 0)
  return crc32(payload, crc32(key, seed))
}

function hex(value: number): string {
  return `0x${value.toString(16).padStart(8, '0')}`
}
