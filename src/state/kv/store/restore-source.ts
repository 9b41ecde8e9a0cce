/** The data of a restore, which the store can abandon while it waits for a stalled peer. */
import type { Readable } from 'node:stream'
import type { MachineSnapshot } from '../../index.ts'

/** `release` fails the current and all later reads, and closes `data` without waiting for it. */
export function openSource(data: MachineSnapshot['data']): AsyncIterable<Uint8Array> & { release(): void } {
  const chunks = Symbol.asyncIterator in data ? data[Symbol.asyncIterator]() : data[Symbol.iterator]()
  const released = new AbortController()
  const next = () =>
    new Promise<IteratorResult<Uint8Array>>((resolve, reject) => {
      released.signal.throwIfAborted()
      released.signal.onabort = reject
      Promise.resolve(chunks.next()).then(resolve, reject)
    })
  // The iterator of a Node stream does not close it before the first read, nor during a stalled one.
  const close = async () => (data as Partial<Readable>).destroy?.() ?? (await chunks.return?.())
  const release = (): void => {
    // The caller gets the error that ended the restore, and not that of the cleanup.
    if (!released.signal.aborted) close().catch(() => undefined)
    released.abort()
  }
  return { [Symbol.asyncIterator]: () => ({ next }), release }
}
