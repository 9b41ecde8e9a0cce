/** Wire framing: a 4-byte big-endian length, followed by a versioned, checksummed frame from `codec`. */
import type { Readable } from 'node:stream'
import {
  decodeFrameInPlace,
  encodeFrameInPlace,
  formatFrameError,
  frameOverheadBytes,
  readU32,
  writeU32,
} from '../codec/index.ts'

const lengthBytes = 4
const noKey = new Uint8Array()

/** Maximum size of a message between members. */
export const maxMessageBytes: number = 64 * 1024 * 1024

/** An empty frame, which shows that the sender is alive. The parser skips it. */
export const keepaliveFrame: Uint8Array = toFrame(noKey)

/** Frames `payload` for a socket. The bytes are copied. */
export function toFrame(payload: Uint8Array): Uint8Array {
  const frame = Buffer.allocUnsafe(lengthBytes + frameOverheadBytes + payload.length)
  frame.set(payload, lengthBytes + frameOverheadBytes)
  writeU32(frame, 0, frame.length - lengthBytes)
  encodeFrameInPlace(noKey, frame, lengthBytes, frame.length)
  return frame
}

/**
 * Splits a byte stream into payloads, which may be views of the input chunks. Oversized frames are rejected
 * before they are buffered. The caller may change `limit.maxPayloadBytes` between frames.
 */
export class FrameParser {
  readonly #limit: { readonly maxPayloadBytes: number }
  /** Input that {@link next} has not consumed yet. */
  #chunks: Uint8Array[] = []
  #bytes = 0
  #wantedBytes = lengthBytes

  constructor(limit: { readonly maxPayloadBytes: number }) {
    this.#limit = limit
  }

  /** Whether unconsumed input remains. Once {@link next} returns `undefined`, that is an incomplete frame. */
  get hasPartialFrame(): boolean {
    return this.#bytes > 0
  }

  add(chunk: Uint8Array): void {
    this.#chunks.push(chunk)
    this.#bytes += chunk.length
  }

  /**
   * Returns the next non-empty payload, or `undefined` if more input is needed.
   *
   * @throws {Error} If the frame is corrupt or too large.
   */
  next(): Uint8Array | undefined {
    while (this.#bytes >= this.#wantedBytes) {
      const bytes = this.#chunks.length === 1 ? (this.#chunks[0] as Uint8Array) : Buffer.concat(this.#chunks)
      this.#chunks = [bytes]
      const end = lengthBytes + checkLength(readU32(bytes, 0), this.#limit.maxPayloadBytes)
      this.#wantedBytes = end
      if (bytes.length < end) break
      const { payload, error } = decodeFrameInPlace(noKey, bytes.subarray(lengthBytes, end))
      if (error !== undefined) throw new Error(`invalid frame: ${formatFrameError(error)}`)
      this.#chunks = end < bytes.length ? [bytes.subarray(end)] : []
      this.#bytes -= end
      this.#wantedBytes = lengthBytes
      if (payload.length > 0) return payload
    }
    return undefined
  }
}

/**
 * Yields the payloads received on `socket` until the peer closes it. See {@link FrameParser}.
 *
 * @throws {Error} On a socket error, or if a frame is corrupt, too large or truncated.
 */
export async function* readFrames(
  socket: Readable,
  limit: { maxPayloadBytes: number },
): AsyncGenerator<Uint8Array, undefined> {
  // The loop below rethrows socket errors. This listener prevents an uncaught exception after the loop ends.
  socket.on('error', () => {})
  const parser = new FrameParser(limit)
  for await (const chunk of socket as AsyncIterable<Uint8Array>) {
    parser.add(chunk)
    for (let payload = parser.next(); payload !== undefined; payload = parser.next()) yield payload
  }
  if (parser.hasPartialFrame) throw new Error('connection closed in the middle of a frame')
}

/** Returns the next payload. Throws if the peer has closed the connection. */
export async function nextFrame(frames: AsyncIterator<Uint8Array>): Promise<Uint8Array> {
  const { value: frame } = await frames.next()
  if (frame === undefined) throw new Error('connection closed by peer')
  return frame
}

function checkLength(bytes: number, maxPayloadBytes: number): number {
  if (bytes >= frameOverheadBytes && bytes <= frameOverheadBytes + maxPayloadBytes) return bytes
  throw new Error(
    `invalid frame length: expected ${frameOverheadBytes} to ${maxPayloadBytes + frameOverheadBytes} bytes, got ${bytes}`,
  )
}
