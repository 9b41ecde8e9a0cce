/** A snapshot on its way, over a connection of its own: messages do not wait behind it. */
import type { Socket } from 'node:net'
import { pipeline } from 'node:stream/promises'
import type { Connection } from './dial.ts'
import { emptyFrame, nextFrame, toFrame } from './frames.ts'
import { readAnswer } from './handshake.ts'
import type { IncomingSnapshot } from './transport.ts'

/** A connection over which a snapshot comes. */
export interface Incoming {
  readonly socket: Socket
  readonly frames: AsyncIterator<Uint8Array>
}

/** Sends what the other side does not have. Resolves when all of it is durable there. */
export async function sendData(
  { socket, frames, answer }: Connection,
  bytes: number,
  read: (from: number) => AsyncIterable<Uint8Array>,
): Promise<void> {
  const parts = toFrames(read(answer.have), bytes - answer.have)
  // The answer ends in an error of either side.
  pipeline(parts, socket, { end: false }).catch((error) => socket.destroy(error))
  const { have } = await readAnswer(frames)
  if (have !== bytes) throw new Error(`it has ${have} bytes of a snapshot of ${bytes}`)
}

async function* toFrames(parts: AsyncIterable<Uint8Array>, bytes: number): AsyncGenerator<Uint8Array> {
  let sent = 0
  for await (const part of parts) {
    sent += part.length
    yield toFrame(part)
  }
  if (sent !== bytes) throw new Error(`${sent} bytes of the snapshot were read where ${bytes} belong`)
}

/** Receives the data of a snapshot. `tell` says how many bytes are here: when it begins, and when all of it is durable. */
export async function receiveData(
  { socket, frames }: Incoming,
  bytes: number,
  begin: (message: Uint8Array) => Promise<IncomingSnapshot>,
  tell: (have: number) => void,
): Promise<void> {
  // A slow disk is no reason to hang up.
  const alive = setInterval(() => socket.write(emptyFrame), 1000)
  try {
    const snapshot = await begin(await nextFrame(frames))
    let { have } = snapshot
    tell(have)
    while (have < bytes) {
      const part = await nextFrame(frames)
      have += part.length
      if (have > bytes) throw new Error(`more than the ${bytes} bytes of the snapshot came`)
      await snapshot.write(part)
    }
    await snapshot.done()
    tell(bytes)
  } finally {
    clearInterval(alive)
  }
}
