/**
 * Yields the results of `read` until it returns `undefined`, starting each read while the consumer processes
 * the previous result.
 *
 * Reads alternate between two buffers of `bytes` bytes, because allocating and collecting a buffer per chunk
 * costs more than the read itself. A result is therefore valid only until the next one is requested.
 *
 * @throws The error of a failed read, when its result is requested.
 */
export async function* readAhead<T>(
  bytes: number,
  read: (buffer: Buffer) => Promise<T | undefined>,
): AsyncGenerator<T, void, undefined> {
  let [buffer, nextBuffer] = [Buffer.allocUnsafeSlow(bytes), Buffer.allocUnsafeSlow(bytes)]
  let pending = read(buffer)
  try {
    for (let result = await pending; result !== undefined; result = await pending) {
      pending = read(nextBuffer)
      // Avoid an unhandled rejection. The next iteration, if there is one, rethrows the error.
      pending.catch(() => undefined)
      yield result
      ;[buffer, nextBuffer] = [nextBuffer, buffer]
    }
  } finally {
    await Promise.allSettled([pending])
  }
}
