const maxRetainedBytes = 8 * 1024 * 1024

/**
 * Memory for the encoded entries of one write, which the log copies before that write returns. Allocating it anew
 * each time would cost more in page faults and garbage collection than filling it does.
 */
export class Arena {
  /** One per thread. It is absent while in use, because a codec or a failpoint may start another write. */
  static #idle: Arena | undefined
  #buffer = new ArrayBuffer(0)
  #usedBytes = 0

  static acquire(): Arena {
    const arena = Arena.#idle ?? new Arena()
    Arena.#idle = undefined
    return arena
  }

  /** Returns `bytes` with arbitrary content, which are valid until {@link release}. */
  allocate(bytes: number): Uint8Array {
    if (bytes > maxRetainedBytes) return Buffer.allocUnsafe(bytes)
    if (this.#usedBytes + bytes > this.#buffer.byteLength) {
      this.#buffer = new ArrayBuffer(Math.min(2 * (this.#usedBytes + bytes), maxRetainedBytes))
      this.#usedBytes = 0
    }
    this.#usedBytes += bytes
    return new Uint8Array(this.#buffer, this.#usedBytes - bytes, bytes)
  }

  release(): void {
    this.#usedBytes = 0
    Arena.#idle = this
  }
}
