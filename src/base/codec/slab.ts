/**
 * Memory for small buffers that outlive the call that made them.
 *
 * `Buffer.from`, `Buffer.concat` and `Buffer.allocUnsafe` cut a small buffer from a pool that the whole
 * process shares. A buffer that is kept retains all of that pool, and any code that writes to the `buffer` of a
 * neighbor, for example to wipe a secret, silently changes it. So use those functions only for what is dropped
 * before the next `await` or `yield`. Give a constant its own memory with `Buffer.alloc`, and cut the rest from
 * a slab.
 */
import { markAsUntransferable } from 'node:worker_threads'
import { checkBytes } from '../index.ts'

/**
 * Like Node's pool, but with fewer users. A separate allocation would dominate the cost of a small buffer.
 */
export class Slab {
  #memory = Buffer.alloc(0)
  #usedBytes = 0
  readonly #slabBytes: number
  readonly #minUnsharedBytes: number

  /**
   * @param slabBytes The size of each block of shared memory.
   * @param minUnsharedBytes From this length on, a buffer gets memory of its own. At most `slabBytes`.
   */
  constructor(slabBytes = 8192, minUnsharedBytes = 4096) {
    this.#slabBytes = slabBytes
    this.#minUnsharedBytes = minUnsharedBytes
  }

  /** Returns `length` uninitialized bytes. They are never reused. */
  allocate(length: number): Buffer {
    if (length >= this.#minUnsharedBytes) return Buffer.allocUnsafeSlow(length)
    // Detached memory has length 0, so it is replaced too.
    if (this.#usedBytes + length >= this.#memory.length) {
      // Whoever gets a part can read all of the block, as `structuredClone` does, so it must hold no old data.
      this.#memory = Buffer.alloc(this.#slabBytes)
      this.#usedBytes = 0
      markAsUntransferable(this.#memory.buffer)
    }
    const start = this.#usedBytes
    // Align the next buffer, so that a codec can view it as any typed array.
    this.#usedBytes += Math.ceil(length / 8) * 8
    return this.#memory.subarray(start, start + length)
  }

  copy(bytes: Uint8Array): Buffer {
    checkBytes('bytes', bytes)
    const copy = this.allocate(bytes.length)
    copy.set(bytes)
    return copy
  }

  /** Returns `bytes`, or a copy if they are small enough to be in Node's pool. */
  copyIfSmall<Bytes extends Uint8Array>(bytes: Bytes): Bytes | Buffer {
    return bytes.length < Buffer.poolSize / 2 ? this.copy(bytes) : bytes
  }

  concat(chunks: readonly Uint8Array[]): Buffer {
    let length = 0
    for (const chunk of chunks) length += chunk.length
    const joined = this.allocate(length)
    let at = 0
    for (const chunk of chunks) {
      joined.set(chunk, at)
      at += chunk.length
    }
    return joined
  }

  encode(text: string, encoding: 'utf8' | 'latin1' = 'utf8'): Buffer {
    const bytes = this.allocate(Buffer.byteLength(text, encoding))
    bytes.write(text, encoding)
    return bytes
  }
}

/**
 * For what the stores keep. Never give the application a buffer from here, because it may detach them all.
 */
export const privateSlab: Slab = new Slab()
