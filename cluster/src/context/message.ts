/** The format of messages between members: a kind, the id of the sender's run, and a body. */
import { privateSlab } from 'holdfast/internal'

/** The body of an `engine` or `control` message is defined by the protocol's driver. */
const messageKinds = ['engine', 'proposal', 'report', 'transfer', 'snapshot', 'control', 'repair'] as const
const runIdBytes = 6
const headerBytes = 1 + runIdBytes

export type MessageKind = (typeof messageKinds)[number]

export interface ReceivedMessage {
  /** `undefined` for a kind that only a later release knows. */
  readonly kind: MessageKind | undefined
  readonly runId: number
  readonly body: Buffer
}

/** Returns the bytes that precede the body. */
export function encodeMessageHeader(kind: MessageKind, runId: number): Uint8Array {
  const header = privateSlab.allocate(headerBytes)
  header[0] = messageKinds.indexOf(kind)
  header.writeUIntBE(runId, 1, runIdBytes)
  return header
}

export function encodeMessage(message: { kind: MessageKind; runId: number; body: Uint8Array }): Uint8Array {
  return privateSlab.concat([encodeMessageHeader(message.kind, message.runId), message.body])
}

/** Returns `undefined` if the header is incomplete. The body is a view of `bytes`. */
export function decodeMessage(bytes: Uint8Array): ReceivedMessage | undefined {
  if (bytes.length < headerBytes) return undefined
  const message = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
  return {
    kind: messageKinds[message.readUInt8(0)],
    runId: message.readUIntBE(1, runIdBytes),
    body: message.subarray(headerBytes),
  }
}
