/** The data of a restore, which the store can abandon while it waits for a stalled peer. */
import type { Readable } from 'node:stream'
import { isUint8Array } from 'node:util/types'
import { invalidArgument } from './arguments.ts'
import { HoldfastError } from './errors.ts'

/** Carries an error of the source as its `cause`, so that a broken connection is not taken for a failed write. */
export class SourceFailure extends Error {}

/** `release` fails the current and all later reads, and closes `data` without waiting for it. */
export function openSource(
  data: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
): AsyncIterable<Uint8Array> & { release(): void } {
  const stream: Partial<Readable> = Object(data)
  // The iterator of a Web stream cannot cancel it during a stalled read.
  const reader = data instanceof ReadableStream ? data.getReader() : undefined
  const chunks = reader
    ? { next: () => reader.read(), return: () => reader.cancel() }
    : (stream[Symbol.asyncIterator] ?? Object(data)[Symbol.iterator])?.call(data)
  // The iterator of a Node stream reports an earlier error too, but listens only from the first read on.
  stream.on?.('error', () => undefined)
  const released = new AbortController()
  const read = async (): Promise<IteratorResult<Uint8Array>> => {
    const result = await chunks?.next()
    if (result?.done || isUint8Array(result?.value)) return result
    throw invalidArgument(
      'data',
      'a stream or an iterable of Uint8Array chunks, such as [buffer]',
      result?.value ?? data,
    )
  }
  const next = () =>
    new Promise<IteratorResult<Uint8Array>>((resolve, reject) => {
      released.signal.throwIfAborted()
      released.signal.onabort = reject
      read().then(resolve, (cause) =>
        reject(cause instanceof HoldfastError ? cause : new SourceFailure('The source failed', { cause })),
      )
    })
  // The iterator of a Node stream does not close it before the first read, nor during a stalled one.
  const close = async () => stream.destroy?.() ?? (await chunks?.return?.())
  const release = (): void => {
    // The caller gets the error that ended the restore, and not that of the cleanup.
    if (!released.signal.aborted) close().catch(() => undefined)
    released.abort()
  }
  return { [Symbol.asyncIterator]: () => ({ next }), release }
}
