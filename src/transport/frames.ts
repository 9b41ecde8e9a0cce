/** Frames on a socket: four bytes of length (big-endian), then the frame of `codec`, with its version and checksum. */
import type { Readable } from 'node:stream'
import {
  describeDefect,
  encodeFrameAround,
  frameOverheadBytes,
  openFrame,
  readU32,
  writeU32,
} from '../codec/index.ts'

const lengthBytes = 4
const noKey = new Uint8Array()

/** Longest message between members. */
export const messageBytesMax: number = 64 * 1024 * 1024

/** An empty frame says that the sender is alive. It is not handed on. */
export const emptyFrame: Uint8Array = toFrame(noKey)

/** Frames `payload` for a socket. The bytes are copied. */
export function toFrame(payload: Uint8Array): Uint8Array {
  const frame = Buffer.allocUnsafe(lengthBytes + frameOverheadBytes + payload.length)
  frame.set(payload, lengthBytes + frameOverheadBytes)
  writeU32(frame, 0, frame.length - lengthBytes)
  encodeFrameAround(noKey, frame, lengthBytes, frame.length)
  return frame
}

/**
 * Finds the payloads in what comes in. They are views of what was added. No more is kept than one frame of `limit.payloadBytesMax`, which may
 * be changed on the way.
 */
export class FrameParser {
  readonly #limit: { readonly payloadBytesMax: number }
  /** What {@link next} has not returned yet. */
  #parts: Uint8Array[] = []
  #bytes = 0
  #wantedBytes = lengthBytes

  constructor(limit: { readonly payloadBytesMax: number }) {
    this.#limit = limit
  }

  /** Whether what was added ends within a frame. */
  get isWithinFrame(): boolean {
    return this.#bytes > 0
  }

  add(part: Uint8Array): void {
    this.#parts.push(part)
    this.#bytes += part.length
  }

  /** The next payload; `undefined` until more comes. Empty ones are passed over. @throws what came is no frame, or is too long */
  next(): Uint8Array | undefined {
    while (this.#bytes >= this.#wantedBytes) {
      const bytes = this.#parts.length === 1 ? (this.#parts[0] as Uint8Array) : Buffer.concat(this.#parts)
      this.#parts = [bytes]
      const end = lengthBytes + checkLength(readU32(bytes, 0), this.#limit.payloadBytesMax)
      this.#wantedBytes = end
      if (bytes.length < end) break
      const { payload, defect } = openFrame(noKey, bytes.subarray(lengthBytes, end))
      if (defect !== undefined) throw new Error(`what came is no frame: ${describeDefect(defect)}`)
      this.#parts = end < bytes.length ? [bytes.subarray(end)] : []
      this.#bytes -= end
      this.#wantedBytes = lengthBytes
      if (payload.length > 0) return payload
    }
    return undefined
  }
}

/**
 * The payloads that come in, until the other side ends: see {@link FrameParser}.
 * @throws as it does, and when what came ends in the middle of a frame; or the socket's own error
 */
export async function* readFrames(
  socket: Readable,
  limit: { payloadBytesMax: number },
): AsyncGenerator<Uint8Array, undefined> {
  // Reading ends in it. It may also come later, when nobody reads.
  socket.on('error', () => {})
  const parser = new FrameParser(limit)
  for await (const part of socket as AsyncIterable<Uint8Array>) {
    parser.add(part)
    for (let payload = parser.next(); payload !== undefined; payload = parser.next()) yield payload
  }
  if (parser.isWithinFrame) throw new Error('the connection ended within a frame')
}

/** @throws there is none: the other side has ended */
export async function nextFrame(frames: AsyncIterator<Uint8Array>): Promise<Uint8Array> {
  const { value: frame } = await frames.next()
  if (frame === undefined) throw new Error('it closed the connection')
  return frame
}

function checkLength(bytes: number, payloadBytesMax: number): number {
  if (bytes >= frameOverheadBytes && bytes <= frameOverheadBytes + payloadBytesMax) return bytes
  throw new Error(
    `what came is no frame: its length is ${bytes} bytes, of at most ${payloadBytesMax + frameOverheadBytes}`,
  )
}
