/** Reads the data of a snapshot from any kind of source, so that a store can give up on a stalled peer. */
import { Readable } from 'node:stream'
import { isUint8Array } from 'node:util/types'
import { checkBytes, copyBytes, invalidArgument } from './arguments.ts'
import { InvalidArgumentError } from './errors.ts'

/**
 * Bytes, or a Node stream, a Web stream or an iterable whose chunks are bytes. The call that takes a source
 * also closes it. A duplex stream that has been read to its end, such as a socket, stays open for a reply.
 */
export type ByteSource = Uint8Array | Iterable<Uint8Array> | AsyncIterable<Uint8Array>

/** Returns whether `source` is read after the call that takes it has returned. Bytes and arrays are copied at once. */
export function isReadLater(source: ByteSource): boolean {
  return !isUint8Array(source) && !Array.isArray(source)
}

interface Chunks {
  next(): IteratorResult<unknown> | Promise<IteratorResult<unknown>>
  close(): unknown
}

const expected = 'a Uint8Array, or a stream or an iterable of Uint8Array chunks'

/** The streams and iterators that a call has taken. Each can be read only once. */
const taken = new WeakSet<object>()

export class SourceReader implements AsyncIterable<Uint8Array> {
  readonly #chunks: Chunks
  readonly #released = new AbortController()
  readonly #wasReadBefore: boolean
  /** The bytes that a Node stream has given to any reader since we took it, and those that have reached us. */
  #emittedBytes = 0
  #receivedBytes = 0
  #hasChunk = false
  #failure: { readonly error: unknown } | undefined
  #rejectRead: ((reason: unknown) => void) | undefined

  /**
   * Bytes, and an array of them, are copied at once. Other chunks are not, so copy each before you ask for
   * the next.
   * @throws {InvalidArgumentError} If `source` is not a {@link ByteSource}, or another call has taken it.
   */
  constructor(source: ByteSource) {
    const chunks = isUint8Array(source) ? [source] : source
    const stream: Readable = Object(source)
    // This also covers Web streams.
    this.#wasReadBefore = Readable.isDisturbed(stream)
    this.#chunks = chunksOf(Array.isArray(chunks) ? chunks.map(copyChunk) : chunks)
    // Only a Node stream has this property. The listener would make any other stream flow past us.
    if (stream.readableDidRead === false)
      stream.on('data', (chunk) => {
        if (isUint8Array(chunk)) this.#emittedBytes += chunk.length
      })
  }

  /** Aborted by {@link release}. */
  get signal(): AbortSignal {
    return this.#released.signal
  }

  /**
   * What the source itself has thrown, if anything. A broken connection must not be taken for a failed write.
   */
  get failure(): { readonly error: unknown } | undefined {
    return this.#failure
  }

  [Symbol.asyncIterator](): AsyncIterator<Uint8Array> {
    const next = () =>
      new Promise<IteratorResult<Uint8Array>>((resolve, reject) => {
        this.signal.throwIfAborted()
        this.#rejectRead = reject
        this.#read().then(resolve, reject)
      })
    return { next }
  }

  /**
   * Call it at the end of the data, unless a checksum shows whether that was complete.
   * @throws {InvalidArgumentError} If another reader has taken chunks from a Node stream or a Web stream, or if
   *   the source has had no chunk. The rest would pass for the whole state.
   */
  assertNotUsedUp(): void {
    if (this.#wasReadBefore || this.#emittedBytes > this.#receivedBytes)
      throw new InvalidArgumentError(
        'data',
        'Invalid data: some of its chunks have gone to another reader. Pass a new stream that nothing else reads. ' +
          'If you have read a header on purpose, pass the sha256 of the rest',
      )
    if (this.#hasChunk) return
    const message =
      'Invalid data: it has no chunks, like a stream or an iterator that has been read before, or an array that is ' +
      'filled after a missing await. Pass a new source. For an empty state, pass or yield an empty Uint8Array'
    throw new InvalidArgumentError('data', message)
  }

  /**
   * Fails the current read and all later ones with `reason`, and closes the source without waiting for it.
   */
  release(reason?: unknown): void {
    if (this.signal.aborted) return
    this.#released.abort(reason)
    this.#rejectRead?.(this.signal.reason)
    // The caller gets the error that ended its call, and not that of the cleanup.
    new Promise((resolve) => resolve(this.#chunks.close())).catch(() => undefined)
  }

  async #read(): Promise<IteratorResult<Uint8Array>> {
    let result: IteratorResult<unknown>
    try {
      result = await this.#chunks.next()
    } catch (error) {
      if (!this.signal.aborted) this.#failure = { error }
      throw error
    }
    if (result.done) return result
    this.#hasChunk = true
    checkBytes('data', result.value, expected)
    this.#receivedBytes += result.value.length
    return result as IteratorResult<Uint8Array>
  }
}

/** Anything else, including a detached array, is passed on to be refused when it is read. */
function copyChunk(chunk: unknown): unknown {
  return isUint8Array(chunk) && chunk.length > 0 ? copyBytes('data', chunk) : chunk
}

function chunksOf(source: Iterable<unknown> | AsyncIterable<unknown>): Chunks {
  if (source instanceof ReadableStream) {
    if (source.locked)
      throw new InvalidArgumentError(
        'data',
        'Invalid data: the stream is locked. Pass one that nothing has read',
      )
    // The iterator of a Web stream cannot cancel it during a stalled read.
    const reader = source.getReader()
    return { next: () => reader.read(), close: () => reader.cancel() }
  }
  const stream: Partial<Readable & Iterable<unknown>> = typeof source === 'object' ? Object(source) : {}
  // The default iterator of a Node stream would also destroy the writable side of a socket, at the end of the
  // data.
  const iterator =
    (stream.pipe && stream.iterator?.({ destroyOnReturn: false })) ??
    stream[Symbol.asyncIterator]?.() ??
    stream[Symbol.iterator]?.()
  if (iterator === undefined) throw invalidArgument('data', expected, source)
  const once = stream.pipe ? stream : iterator
  if (taken.has(once))
    throw new InvalidArgumentError(
      'data',
      'Invalid data: an earlier call has read or closed it. Pass a new source',
    )
  taken.add(once)
  // An iterator listens to its stream only from the first read on. Until then, an error must not end the
  // process, and a listener for `data`, such as one that shows the progress, must not make the stream flow
  // past us.
  if (stream.pipe) stream.on?.('error', ignore).on('readable', ignore)
  return {
    next: () => iterator.next(),
    close() {
      // No iterator closes its stream before the first read, or during a stalled one.
      if (!stream.readableEnded) stream.destroy?.()
      return iterator.return?.()
    },
  }
}

function ignore(): void {}
