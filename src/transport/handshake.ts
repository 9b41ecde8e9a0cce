/** Connection handshake: a hello and a reply, each encoded as one frame of JSON. */
import { nextFrame, toFrame } from './frames.ts'

/** Wire protocol version. Increment it for every incompatible change. */
const protocol = 2

/** Maximum payload size on an unauthenticated connection. */
export const maxHandshakeBytes = 4096

/** First message on a connection, sent by the member that opened it. */
export interface Hello {
  readonly cluster: string
  readonly from: number
  readonly to: number
  /** Listen address of the sender. */
  readonly address: string | undefined
  /** Random id of the sending process. Distinguishes restarts, and processes that share a member id. */
  readonly processId: string
  readonly storageId: number
  /** Log index of the latest membership known to the sender. */
  readonly membershipIndex: number
  /**
   * Size of the snapshot that the sender offers, whose message follows in the next frame. If `undefined`, the
   * sender subscribes to the recipient's messages instead.
   */
  readonly snapshotBytes: number | undefined
}

/** Reply to a {@link Hello}. In a snapshot transfer, a second reply confirms that the snapshot is durable. */
export interface HandshakeReply {
  readonly processId: string
  readonly storageId: number
  /** Human-readable reason, if the connection is rejected. */
  readonly rejection: string | undefined
  /** Number of snapshot bytes received so far. */
  readonly received: number
}

export function encodeHandshake(message: Hello | HandshakeReply): Uint8Array {
  return toFrame(Buffer.from(JSON.stringify({ protocol, ...message })))
}

/** Reads a hello. Throws if it is missing, malformed or from another protocol version. */
export async function readHello(frames: AsyncIterator<Uint8Array>): Promise<Hello> {
  const { cluster, from, to, address, processId, storageId, membershipIndex, snapshotBytes } = parseHandshake(
    await nextFrame(frames),
  )
  if (
    typeof cluster === 'string' &&
    isCount(from) &&
    isCount(to) &&
    (address === undefined || typeof address === 'string') &&
    typeof processId === 'string' &&
    isCount(storageId) &&
    isCount(membershipIndex) &&
    (snapshotBytes === undefined || isCount(snapshotBytes))
  )
    return { cluster, from, to, address, processId, storageId, membershipIndex, snapshotBytes }
  throw new Error('invalid handshake: missing or malformed fields')
}

/** Reads a reply. Throws if the connection closes first, or if {@link parseReply} throws. */
export async function readReply(frames: AsyncIterator<Uint8Array>): Promise<HandshakeReply> {
  return parseReply(await nextFrame(frames))
}

/** Parses a reply. Throws if it is a rejection, malformed or from another protocol version. */
export function parseReply(frame: Uint8Array): HandshakeReply {
  const { processId, storageId, rejection, received } = parseHandshake(frame)
  if (typeof rejection === 'string')
    throw new Error(`rejected by peer: ${rejection.replace(/\p{Cc}/gu, ' ')}`)
  if (typeof processId === 'string' && isCount(storageId) && isCount(received))
    return { processId, storageId, rejection: undefined, received }
  throw new Error('invalid handshake reply: missing or malformed fields')
}

function parseHandshake(frame: Uint8Array): Record<string, unknown> {
  const message = parse(frame)
  if (message['protocol'] === protocol) return message
  throw new Error(
    `protocol version mismatch: expected ${protocol}, got ${isCount(message['protocol']) ? message['protocol'] : 'no valid version'}. Run the same Holdfast version on all members`,
  )
}

function parse(frame: Uint8Array): Record<string, unknown> {
  try {
    return Object(JSON.parse(Buffer.from(frame).toString()))
  } catch {
    throw new Error('invalid handshake: expected JSON')
  }
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}
