/** Connection handshake: a hello and a reply, each encoded as one frame of JSON. */
import { nextFrame, toFrame } from './frames.ts'

/**
 * The newest and oldest wire protocol versions that this release speaks. Peers use the highest common one and
 * ignore unknown fields. For rolling upgrades, the ranges of consecutive releases must overlap.
 */
const protocol = 4
const minProtocol = 4

/** Maximum payload size on an unauthenticated connection. */
export const maxHandshakeBytes = 4096

/** First message on a connection, sent by the member that opened it. */
export interface Hello {
  readonly cluster: string
  readonly from: number
  readonly to: number
  /** Advertised address of the sender. */
  readonly address: string | undefined
  /** Random id of the sending process. Distinguishes restarts, and processes that share a member id. */
  readonly processId: string
  /**
   * Size of the snapshot that the sender offers, whose message follows in the next frame. If `undefined`, the
   * sender subscribes to the recipient's messages instead.
   */
  readonly snapshotBytes: number | undefined
}

/** Reply to a {@link Hello}. In a snapshot transfer, a second reply confirms that the snapshot is durable. */
export interface HandshakeReply {
  readonly processId: string
  /** Human-readable reason, if the connection is rejected. */
  readonly rejection: string | undefined
  /** Number of snapshot bytes received so far. */
  readonly received: number
}

export function encodeHandshake(message: Hello | HandshakeReply): Uint8Array {
  return toFrame(Buffer.from(JSON.stringify({ protocol, minProtocol, ...message })))
}

/** Reads a hello. Throws if it is missing, malformed or from an unsupported protocol version. */
export async function readHello(frames: AsyncIterator<Uint8Array>): Promise<Hello> {
  const { cluster, from, to, address, processId, snapshotBytes } = parseHandshake(await nextFrame(frames))
  if (
    typeof cluster === 'string' &&
    isCount(from) &&
    isCount(to) &&
    (address === undefined || typeof address === 'string') &&
    typeof processId === 'string' &&
    (snapshotBytes === undefined || isCount(snapshotBytes))
  )
    return { cluster, from, to, address, processId, snapshotBytes }
  throw new Error('invalid handshake: missing or malformed fields')
}

/** Reads a reply. Throws if the connection closes first, or if {@link parseReply} throws. */
export async function readReply(frames: AsyncIterator<Uint8Array>): Promise<HandshakeReply> {
  return parseReply(await nextFrame(frames))
}

/** Parses a reply. Throws if it is a rejection, malformed or from an unsupported protocol version. */
export function parseReply(frame: Uint8Array): HandshakeReply {
  const { processId, rejection, received } = parseHandshake(frame)
  if (typeof rejection === 'string')
    throw new Error(`rejected by peer: ${rejection.replace(/\p{Cc}/gu, ' ')}`)
  if (typeof processId === 'string' && isCount(received)) return { processId, rejection: undefined, received }
  throw new Error('invalid handshake reply: missing or malformed fields')
}

function parseHandshake(frame: Uint8Array): Record<string, unknown> {
  const message = parse(frame)
  const { protocol: newest, minProtocol: oldest = newest } = message
  if (!isCount(newest) || !isCount(oldest)) throw new Error('invalid handshake: no protocol version')
  if (Math.max(oldest, minProtocol) <= Math.min(newest, protocol)) return message
  throw new Error(
    `no common protocol version: expected ${minProtocol} to ${protocol}, got ${oldest} to ${newest}. Upgrade Holdfast one release at a time`,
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
