/** Wire framing: a 4-byte big-endian length, followed by a versioned, checksummed frame from `codec`. */
import type { Readable } from 'node:stream'
import {
  decodeFrameInPlace,
  encodeFrameInPlace,
  formatFrameError,
  frameOverheadBytes,
  privateSlab,
  readU32,
  Slab,
  writeU32,
} from 'holdfast/internal'

const lengthBytes = 4
const noKey = new Uint8Array()
const blankHeader = new Uint8Array(lengthBytes + frameOverheadBytes)
/** Copying a smaller part costs less than a separate write. */
const minSharedBytes = 4096

/** Maximum size of a message between members. */
export const maxMessageBytes: number = 64 * 1024 * 1024

/** An empty frame, which shows that the sender is alive. The parser skips it. */
export const keepaliveFrame: Uint8Array = toFrame(noKey)

/** Frames `payload` for a socket. The bytes are copied. */
export function toFrame(payload: Uint8Array): Uint8Array {
  return privateSlab.concat(toSharedFrame([payload]).chunks)
}

/** A frame that any number of sockets can send. */
export interface SharedFrame {
  readonly chunks: readonly Uint8Array[]
  readonly payloadBytes: number
}

/** Frames a payload that consists of `parts`. The large ones are not copied, so they must never change. */
export function toSharedFrame(parts: readonly Uint8Array[]): SharedFrame {
  const chunks: Uint8Array[] = []
  let small: Uint8Array[] = [blankHeader]
  let payloadBytes = 0
  for (const part of parts) {
    payloadBytes += part.length
    if (part.length < minSharedBytes) {
      small.push(part)
      continue
    }
    if (small.length > 0) chunks.push(privateSlab.concat(small))
    chunks.push(part)
    small = []
  }
  if (small.length > 0) chunks.push(privateSlab.concat(small))
  const first = chunks[0] as Uint8Array
  writeU32(first, 0, frameOverheadBytes + payloadBytes)
  encodeFrameInPlace(noKey, first, lengthBytes, first.length, chunks.slice(1))
  return { chunks, payloadBytes }
}

/**
 * Splits a byte stream into payloads. It copies each frame once, into a buffer that the receiver then owns.
 * Oversized frames are rejected before they are buffered. The caller may change `limit.maxPayloadBytes` between
 * frames.
 */
export class FrameParser {
  readonly #limit: { readonly maxPayloadBytes: number }
  readonly #length = privateSlab.allocate(lengthBytes)
  /** Not the private slab, because a transport's receiver owns the payloads. */
  readonly #slab = new Slab()
  /** The buffer that is being filled: the length, and then the frame. */
  #target: Buffer = this.#length
  #filledBytes = 0
  #input: Buffer = Buffer.alloc(0)
  #inputAt = 0
  #inputEnd = 0

  constructor(limit: { readonly maxPayloadBytes: number }) {
    this.#limit = limit
  }

  /** Whether the input so far ends inside a frame. Valid once {@link next} has returned `undefined`. */
  get hasPartialFrame(): boolean {
    return this.#target !== this.#length || this.#filledBytes > 0
  }

  /** Borrows the first `bytes` of `chunk`, until {@link next} returns `undefined`. */
  add(chunk: Buffer, bytes: number = chunk.length): void {
    this.#input = chunk
    this.#inputAt = 0
    this.#inputEnd = bytes
  }

  /**
   * Returns the next non-empty payload, or `undefined` if more input is needed.
   *
   * @throws {Error} If the frame is corrupt or too large.
   */
  next(): Uint8Array | undefined {
    while (this.#inputAt < this.#inputEnd) {
      const target = this.#target
      const copied = this.#input.copy(target, this.#filledBytes, this.#inputAt, this.#inputEnd)
      this.#inputAt += copied
      this.#filledBytes += copied
      if (this.#filledBytes < target.length) break
      this.#filledBytes = 0
      if (target === this.#length) {
        this.#target = this.#slab.allocate(checkLength(readU32(target, 0), this.#limit.maxPayloadBytes))
        continue
      }
      this.#target = this.#length
      const { payload, error } = decodeFrameInPlace(noKey, target)
      if (error !== undefined) throw new Error(`invalid frame: ${formatFrameError(error)}`)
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
  for await (const chunk of socket as AsyncIterable<Buffer>) {
    // A stream joins small chunks in Node's pool, and the parser holds its input across each yield.
    parser.add(privateSlab.copyIfSmall(chunk))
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
