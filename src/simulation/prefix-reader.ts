/** Reads a prefix from a stream of chunks, then streams the remainder. */
export class PrefixReader {
  readonly #chunks: AsyncIterator<Uint8Array>
  #next = Buffer.alloc(0)

  constructor(data: AsyncIterable<Uint8Array>) {
    this.#chunks = data[Symbol.asyncIterator]()
  }

  /** Returns the next `bytes` bytes, or `undefined` if the stream ends first. */
  async take(bytes: number): Promise<Uint8Array | undefined> {
    while (this.#next.length < bytes) {
      const { value, done } = await this.#chunks.next()
      if (done) return undefined
      this.#next = Buffer.concat([this.#next, value])
    }
    const taken = this.#next.subarray(0, bytes)
    this.#next = this.#next.subarray(bytes)
    return taken
  }

  /** Yields the unread chunks. If the caller stops early, another call resumes at the same position. */
  async *rest(): AsyncGenerator<Uint8Array> {
    const next = this.#next
    this.#next = Buffer.alloc(0)
    if (next.length > 0) yield next
    for (let chunk = await this.#chunks.next(); !chunk.done; chunk = await this.#chunks.next())
      yield chunk.value
  }
}
