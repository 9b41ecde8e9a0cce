/** Outbound connections to peers. */

import { once } from 'node:events'
import { connect, type OnReadOpts, type Socket } from 'node:net'
import { addAbortSignal } from 'node:stream'
import { connect as connectTls } from 'node:tls'
import { privateSlab } from 'holdfast/internal'
import { parseAddress } from './address.ts'
import { FrameParser, maxMessageBytes, readFrames } from './frames.ts'
import { type HandshakeReply, readReply } from './handshake.ts'
import type { TlsIdentity } from './tls-identity.ts'

/** Idle time after which a connection is considered dead. Peers send a keepalive every second. */
const idleTimeoutMs = 5000
/** Size of the read buffer. It holds a full batch of proposals. */
const readBytes = 256 * 1024

export interface Connection {
  readonly socket: Socket
  readonly frames: AsyncGenerator<Uint8Array, undefined>
  /** The peer's handshake reply. */
  readonly reply: HandshakeReply
}

export interface DialOptions {
  readonly address: string
  readonly tls: TlsIdentity | undefined
  /** Frames to send on connecting: the hello and, for a snapshot, its message. */
  readonly initialFrames: readonly Uint8Array[]
  /** Signal that closes the connection, during or after the handshake. */
  readonly signal: AbortSignal
  /** Receives the socket as soon as it exists. */
  readonly onSocket: (socket: Socket) => void
}

/**
 * Connects to a peer and completes the handshake.
 *
 * @throws {Error} On a socket or certificate error, or if the peer rejects the handshake.
 */
export async function dial(options: DialOptions): Promise<Connection> {
  const socket = connectTo(options)
  const frames = readFrames(socket, { maxPayloadBytes: maxMessageBytes })
  try {
    return { socket, frames, reply: await readReply(frames) }
  } catch (error) {
    socket.destroy()
    throw error
  }
}

/**
 * Connects to a peer and calls `onFrame` for each frame until the connection closes. Uses `onread` because a
 * stream would add a few percent to the latency of small proposals.
 *
 * @throws {Error} On a socket, certificate or framing error, or if `onFrame` throws.
 */
export async function subscribeToPeer(
  options: DialOptions,
  onFrame: (frame: Uint8Array) => void,
): Promise<void> {
  const parser = new FrameParser({ maxPayloadBytes: maxMessageBytes })
  const buffer = Buffer.allocUnsafe(readBytes)
  const onRead = (bytes: number): boolean => {
    try {
      parser.add(buffer, bytes)
      for (let frame = parser.next(); frame !== undefined; frame = parser.next()) onFrame(frame)
    } catch (error) {
      socket.destroy(error as Error)
    }
    return true
  }
  const socket = connectTo(options, { buffer, callback: onRead })
  await once(socket, 'close')
}

function connectTo(
  { address, tls, initialFrames, signal, onSocket }: DialOptions,
  onread?: OnReadOpts,
): Socket {
  const options = { ...parseAddress(address), noDelay: true, ...(onread && { onread }) }
  const socket =
    tls === undefined ? connect(options) : connectTls({ ...options, ...tls, minVersion: 'TLSv1.3' })
  addAbortSignal(signal, socket)
  onSocket(socket)
  socket.setTimeout(idleTimeoutMs, () =>
    socket.destroy(new Error(`connection was idle for ${idleTimeoutMs} ms`)),
  )
  // With TLS, send nothing until the peer's certificate has been verified.
  socket.once(tls === undefined ? 'connect' : 'secureConnect', () =>
    socket.write(privateSlab.concat(initialFrames)),
  )
  return socket
}
