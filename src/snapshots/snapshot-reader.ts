/** The stream that a snapshot is read from. */

import { createHash } from 'node:crypto'
import { Readable } from 'node:stream'
import { type OpenFile, readFully } from '../files/index.ts'
import type { SnapshotContext } from './snapshot-context.ts'
import { isLoss, saysUnusable, snapshotDefect } from './snapshot-defects.ts'
import type { SnapshotInfo } from './snapshot-info.ts'

const chunkBytes = 256 * 1024
const waitingBytesMax = 512 * 1024

/** What a reader needs of its store. */
export interface SnapshotReading {
  readonly context: SnapshotContext
  readonly info: SnapshotInfo
  readonly data: OpenFile
  /** Aborting it destroys the stream with an `AbortError`. */
  readonly signal: AbortSignal | undefined
  /** Told whether every byte of it was right. */
  readonly onRead: (isRight: boolean) => void
}

/**
 * A stream of one snapshot's data. Its last chunk is handed over only after the checksum of all of them was found right, so who has read
 * to the end has read what was written, and who has not must not use any of it. A snapshot that is damaged fails with a
 * {@link SnapshotError} instead. It holds a few chunks in memory, whatever the size of the snapshot, and goes on when the snapshot is
 * removed meanwhile.
 */
export interface SnapshotReader extends Readable {
  readonly info: SnapshotInfo
}

/** `SnapshotStore.open` is the way to one. */
export function createReader(reading: SnapshotReading): SnapshotReader {
  const { info, signal } = reading
  const options = { objectMode: false, highWaterMark: waitingBytesMax, ...(signal && { signal }) }
  const reader: Readable = Readable.from(
    verified(reading, () => reader.destroyed),
    options,
  )
  return Object.assign(reader, { info })
}

/** @param isLeft  whether nobody reads any more: then nothing that is found says anything */
async function* verified(
  reading: SnapshotReading,
  isLeft: () => boolean,
): AsyncGenerator<Uint8Array, void, undefined> {
  const { context, info, data, onRead } = reading
  const reported = { operation: 'open', snapshot: info.id, startedAt: performance.now() } as const
  let ahead: Promise<Uint8Array> | undefined
  try {
    const hash = createHash('sha256')
    for (let position = 0, isAtEnd = false; !isAtEnd; ) {
      context.damageIfAsked('snapshot.read', info.id)
      const chunk = await (ahead ?? readChunk(reading, position))
      position += chunk.length
      isAtEnd = position === info.bytes
      // Another thread reads it while this one hashes the chunk before.
      ahead = isAtEnd ? undefined : readChunk(reading, position)
      hash.update(chunk)
      if (isAtEnd) checkEnd(info, data.statSync().size, hash.digest('hex'))
      if (isAtEnd) onRead(true)
      if (chunk.length > 0) yield chunk
    }
    context.reportDone(reported, info.bytes)
  } catch (error) {
    if (isLeft()) throw error
    const failure = isLoss(error)
      ? snapshotDefect(info.id, 'corrupt', 'its data cannot be read', error)
      : error
    if (saysUnusable(failure)) onRead(false)
    context.reportFailure(reported, failure)
    throw failure
  } finally {
    await ahead?.catch(() => undefined)
    await data.close()
  }
}

function readChunk({ info, data }: SnapshotReading, position: number): Promise<Uint8Array> {
  const memory = Buffer.allocUnsafeSlow(Math.min(chunkBytes, info.bytes - position))
  const reading = readFully(data, memory, position).then((chunk) => {
    if (chunk.length === memory.length) return chunk
    const bytes = position + chunk.length
    throw snapshotDefect(info.id, 'incomplete', `its data have ${bytes} bytes of ${info.bytes}`)
  })
  // Who awaits it is told that it failed; perhaps nobody does yet.
  reading.catch(() => undefined)
  return reading
}

function checkEnd({ id, bytes, sha256 }: SnapshotInfo, size: number, computed: string): void {
  if (size !== bytes) throw snapshotDefect(id, 'corrupt', `its data have ${size} bytes where ${bytes} belong`)
  if (computed !== sha256)
    throw snapshotDefect(id, 'corrupt', `its data have SHA-256 ${computed} where ${sha256} belongs`)
}
