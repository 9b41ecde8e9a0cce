/** Connects to another member. */
import { once } from 'node:events'
import { connect, type OnReadOpts, type Socket } from 'node:net'
import { addAbortSignal } from 'node:stream'
import { connect as connectTls } from 'node:tls'
import { parseAddress } from './address.ts'
import { FrameParser, messageBytesMax, readFrames } from './frames.ts'
import { type Answer, readAnswer } from './handshake.ts'
import type { TlsIdentity } from './tls-identity.ts'

/** A member says something every second. One that is silent for so long is taken for gone. */
const silenceMsMax = 5000
/** As many as come from the system at once. */
const readBytes = 64 * 1024

export interface Connection {
  readonly socket: Socket
  readonly frames: AsyncGenerator<Uint8Array, undefined>
  /** What the other side said first. */
  readonly answer: Answer
}

export interface Dialing {
  readonly address: string
  readonly tls: TlsIdentity | undefined
  /** The first frames: a hello, and what belongs to it. */
  readonly say: readonly Uint8Array[]
  /** Closes the connection, whenever it is aborted. */
  readonly signal: AbortSignal
}

/** @throws why there is no connection: the system's or the certificate's error, or the refusal of the other side */
export async function dial(to: Dialing): Promise<Connection> {
  const socket = connectTo(to)
  const frames = readFrames(socket, { payloadBytesMax: messageBytesMax })
  try {
    return { socket, frames, answer: await readAnswer(frames) }
  } catch (error) {
    socket.destroy()
    throw error
  }
}

/**
 * Hands each frame that comes to `hear`, until the connection ends. Not by way of a stream: small writes to the cluster would take some
 * percent longer. @throws why it ended, if that was an error: the system's, the certificate's, or one that `hear` has thrown
 */
export async function listenTo(to: Dialing, hear: (frame: Uint8Array) => void): Promise<void> {
  const parser = new FrameParser({ payloadBytesMax: messageBytesMax })
  const buffer = Buffer.allocUnsafe(readBytes)
  const take = (bytes: number): boolean => {
    try {
      // The next bytes come to the same memory.
      parser.add(Buffer.from(buffer.subarray(0, bytes)))
      for (let frame = parser.next(); frame !== undefined; frame = parser.next()) hear(frame)
    } catch (error) {
      socket.destroy(error as Error)
    }
    return true
  }
  const socket = connectTo(to, { buffer, callback: take })
  await once(socket, 'close')
}

function connectTo({ address, tls, say, signal }: Dialing, onread?: OnReadOpts): Socket {
  const to = { ...parseAddress(address), noDelay: true, ...(onread && { onread }) }
  const socket = tls === undefined ? connect(to) : connectTls({ ...to, ...tls, minVersion: 'TLSv1.3' })
  addAbortSignal(signal, socket)
  socket.setTimeout(silenceMsMax, () => socket.destroy(new Error(`it said nothing for ${silenceMsMax} ms`)))
  // Not before the other side's certificate was checked.
  socket.once(tls === undefined ? 'connect' : 'secureConnect', () => socket.write(Buffer.concat(say)))
  return socket
}
