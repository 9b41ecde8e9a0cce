/**
 * Bytes that are written one after the other, in memory that grows and is used again: a collector that is given megabytes again and again
 * holds up the event loop for each few of them.
 */
export class GrowingMemory {
  #memory: Buffer
  #length = 0

  /** `size`: of the memory that it begins with. */
  constructor(size: number) {
    this.#memory = Buffer.allocUnsafeSlow(size)
  }

  /** How many were taken. */
  get length(): number {
    return this.#length
  }

  /** Those that were taken, and others behind them. Valid until more are. */
  get memory(): Buffer {
    return this.#memory
  }

  /** Those that were taken. Valid until more are, or until {@link clear}. */
  get bytes(): Buffer {
    return this.#memory.subarray(0, this.#length)
  }

  /** Takes so many more, for the caller to write. Returns where they begin in {@link memory}. */
  take(count: number): number {
    const from = this.#length
    this.#length += count
    if (this.#length > this.#memory.length) this.#grow(from)
    return from
  }

  append(bytes: Uint8Array): void {
    const at = this.take(bytes.length)
    this.#memory.set(bytes, at)
  }

  clear(): void {
    this.#length = 0
  }

  #grow(kept: number): void {
    const memory = Buffer.allocUnsafeSlow(Math.max(this.#length, 2 * this.#memory.length))
    memory.set(this.#memory.subarray(0, kept))
    this.#memory = memory
  }
}
