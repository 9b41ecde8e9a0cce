/**
 * An append-only byte buffer that grows on demand. It is reusable, because repeated large allocations cause
 * garbage collection pauses that block the event loop.
 */
export class GrowingBuffer {
  #buffer: Buffer
  #length = 0

  /** @param capacity The initial capacity in bytes. */
  constructor(capacity: number) {
    this.#buffer = Buffer.allocUnsafeSlow(capacity)
  }

  /** The number of bytes in use. */
  get length(): number {
    return this.#length
  }

  /** The underlying buffer, including unused capacity. Valid until the next `reserve` or `append`. */
  get buffer(): Buffer {
    return this.#buffer
  }

  /** A view of the bytes in use. Valid until the next `reserve`, `append` or `clear`. */
  get bytes(): Buffer {
    return this.#buffer.subarray(0, this.#length)
  }

  /**
   * Appends `count` uninitialized bytes for the caller to fill, and returns their offset in {@link buffer}.
   */
  reserve(count: number): number {
    const from = this.#length
    // Grow first, so that a failed allocation changes nothing.
    if (from + count > this.#buffer.length) this.#grow(from + count)
    this.#length += count
    return from
  }

  append(bytes: Uint8Array): void {
    const offset = this.reserve(bytes.length)
    this.#buffer.set(bytes, offset)
  }

  clear(): void {
    this.#length = 0
  }

  #grow(minBytes: number): void {
    const buffer = Buffer.allocUnsafeSlow(Math.max(minBytes, 2 * this.#buffer.length))
    buffer.set(this.bytes)
    this.#buffer = buffer
  }
}
