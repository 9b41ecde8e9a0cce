/** Streaming snapshot reads with checksum verification. */

import { createHash } from 'node:crypto'
import { Readable } from 'node:stream'
import { type OpenFile, readFully } from '../../base/files/index.ts'
import { toReadError } from '../../base/index.ts'
import type { SnapshotContext } from './snapshot-context.ts'
import { isDataLoss, isUnusableSnapshotError, unusableSnapshotError } from './snapshot-errors.ts'
import type { SnapshotInfo, UnusableSnapshot } from './snapshot-info.ts'

const chunkBytes = 256 * 1024
const maxBufferedBytes = 512 * 1024

interface SnapshotReaderDeps {
  readonly context: SnapshotContext
  readonly info: SnapshotInfo
  readonly data: OpenFile
  /** Makes the snapshot durable, because whoever reads it may come to rely on it. */
  readonly flush: () => Promise<void> | undefined
  /** Signal that destroys the stream with an `AbortError`. */
  readonly signal: AbortSignal | undefined
  /** Called after verification, with its error unless the snapshot is intact. */
  readonly onVerified: (damage?: UnusableSnapshot['error']) => void
}

/**
 * A readable stream of snapshot data.
 *
 * The final chunk is withheld until the SHA-256 of all the data has been verified, so do not trust any data
 * before the stream ends. A corrupt snapshot fails the stream with a `SnapshotError`.
 *
 * The stream buffers only a few chunks, and stays readable if the snapshot is removed.
 */
export interface SnapshotReader extends Readable {
  /** A copy of the snapshot's metadata. */
  readonly info: SnapshotInfo
}

/** Creates the stream returned by `SnapshotStore.open`. */
export function createReader(deps: SnapshotReaderDeps): SnapshotReader {
  const { info, signal } = deps
  const options = { objectMode: false, highWaterMark: maxBufferedBytes, ...(signal && { signal }) }
  let hasStarted = false
  async function* read(): AsyncGenerator<Uint8Array, void, undefined> {
    hasStarted = true
    yield* readVerified(deps, () => reader.destroyed)
  }
  const reader: Readable = Readable.from(read(), options)
  // A generator that never started does not run its `finally`. A failed close of an unread file loses
  // nothing.
  reader.once('close', () => hasStarted || deps.data.close().catch(() => undefined))
  return Object.defineProperty(reader, 'info', { get: () => structuredClone(info) }) as SnapshotReader
}

/** Yields the data and verifies it. Errors after the stream is destroyed are not reported as corruption. */
async function* readVerified(
  deps: SnapshotReaderDeps,
  isDestroyed: () => boolean,
): AsyncGenerator<Uint8Array, void, undefined> {
  const { context, info, data, onVerified } = deps
  let nextChunk: Promise<Uint8Array> | undefined
  try {
    await deps.flush()
    const hash = createHash('sha256')
    for (let position = 0, isAtEnd = false; !isAtEnd;) {
      context.hitReadFailpoint('snapshot.read', info.id)
      const chunk = await (nextChunk ?? readChunk(deps, position))
      position += chunk.length
      isAtEnd = position === info.bytes
      // Read the next chunk on the thread pool while hashing the current one.
      nextChunk = isAtEnd ? undefined : readChunk(deps, position)
      hash.update(chunk)
      if (isAtEnd) checkEnd(info, data.statSync().size, hash.digest('hex'))
      if (isAtEnd) onVerified()
      if (chunk.length > 0) yield chunk
    }
  } catch (error) {
    if (isDestroyed()) throw error
    const failure = isDataLoss(error)
      ? unusableSnapshotError(info.id, 'corrupt', 'its data cannot be read', error)
      : toReadError(context.name, error)
    if (isUnusableSnapshotError(failure)) onVerified(failure)
    context.reportFailure(failure)
    throw failure
  } finally {
    await nextChunk?.catch(() => undefined)
    await data.close()
  }
}

function readChunk({ info, data }: SnapshotReaderDeps, position: number): Promise<Uint8Array> {
  const buffer = Buffer.allocUnsafeSlow(Math.min(chunkBytes, info.bytes - position))
  const reading = readFully(data, buffer, position).then((chunk) => {
    if (chunk.length === buffer.length) return chunk
    const bytes = position + chunk.length
    throw unusableSnapshotError(
      info.id,
      'incomplete',
      `its data file has only ${bytes} bytes, expected ${info.bytes}`,
    )
  })
  // Prevent an unhandled rejection, because a read-ahead may fail before it is awaited.
  reading.catch(() => undefined)
  return reading
}

function checkEnd({ id, bytes, sha256 }: SnapshotInfo, size: number, computed: string): void {
  if (size !== bytes)
    throw unusableSnapshotError(id, 'corrupt', `its data file has ${size} bytes, expected ${bytes}`)
  if (computed !== sha256)
    throw unusableSnapshotError(id, 'corrupt', `its data has SHA-256 ${computed}, expected ${sha256}`)
}
