/** Resumable snapshot transfer. Each transfer has its own connection, so that it does not block messages. */
import type { Socket } from 'node:net'
import { pipeline } from 'node:stream/promises'
import { checkBytes } from 'holdfast/internal'
import type { IncomingSnapshot } from 'holdfast/internal/simulation'
import type { Connection } from './dial.ts'
import { keepaliveFrame, nextFrame, toFrame } from './frames.ts'
import { readReply } from './handshake.ts'

/** The receiving end of a snapshot connection. */
export interface IncomingConnection {
  readonly socket: Socket
  readonly frames: AsyncIterator<Uint8Array>
}

/** Sends the snapshot from the offset that the peer requested. Resolves when it is durable on the peer. */
export async function sendData(
  { socket, frames, reply }: Connection,
  bytes: number,
  read: (from: number) => AsyncIterable<Uint8Array>,
): Promise<void> {
  const chunks = toFrames(read(reply.received), bytes - reply.received)
  // Destroying the socket makes the read below throw, so it reports both local and remote errors.
  pipeline(chunks, socket, { end: false }).catch((error) => socket.destroy(error))
  const { received } = await readReply(frames)
  if (received !== bytes)
    throw new Error(`incomplete snapshot transfer: expected ${bytes} bytes, peer acknowledged ${received}`)
}

async function* toFrames(chunks: AsyncIterable<Uint8Array>, bytes: number): AsyncGenerator<Uint8Array> {
  let sent = 0
  for await (const chunk of chunks) {
    checkBytes('snapshot data', chunk, 'Uint8Array chunks')
    sent += chunk.length
    yield toFrame(chunk)
  }
  if (sent !== bytes) throw new Error(`snapshot size mismatch: expected ${bytes} bytes, read ${sent}`)
}

/**
 * Receives a snapshot. Calls `acknowledge` twice: first with the offset to resume from, then with the total
 * size once the snapshot is durable.
 */
export async function receiveData(
  { socket, frames }: IncomingConnection,
  bytes: number,
  start: (message: Uint8Array) => Promise<IncomingSnapshot>,
  acknowledge: (received: number) => void,
): Promise<void> {
  // Send keepalives so that a slow disk does not trigger the sender's idle timeout.
  const keepalive = setInterval(() => socket.write(keepaliveFrame), 1000)
  try {
    const snapshot = await start(await nextFrame(frames))
    let { offset: received } = snapshot
    acknowledge(received)
    while (received < bytes) {
      const chunk = await nextFrame(frames)
      received += chunk.length
      if (received > bytes)
        throw new Error(`snapshot size mismatch: expected ${bytes} bytes, received ${received}`)
      await snapshot.write(chunk)
    }
    await snapshot.finish()
    acknowledge(bytes)
  } finally {
    clearInterval(keepalive)
  }
}
