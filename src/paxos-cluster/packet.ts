/** The format of messages between Paxos members: a version, a kind, u64 fields, and a payload. */
import { HoldfastError } from '../base/index.ts'
import { readU64, writeU64 } from '../codec/index.ts'

/** The first byte of a packet. It differs from that of every Raft message. */
const formatVersion = 0x81

/** The first three kinds are unordered. A `fragment` is continued by the next packet of its session. */
const kinds = ['status', 'heartbeat', 'snapshotRequest', 'fragment', 'paxos', 'proposal'] as const
const fields = [
  'storageId',
  'configurationId',
  'fingerprint',
  'decidedIndex',
  'coveredIndex',
  'trimmedIndex',
  'senderEpoch',
  'receiverEpoch',
  'sequence',
  'acknowledged',
] as const
const headerBytes = 2 + 8 * fields.length

export interface Packet extends Readonly<Record<(typeof fields)[number], number>> {
  readonly kind: (typeof kinds)[number]
  readonly payload: Uint8Array
}

/** A packet whose omitted fields are 0 or empty. */
export type PacketInit = Pick<Packet, 'kind'> & Partial<Packet>

/** A message from a peer was dropped because it is invalid. The member keeps running. */
export class MalformedMessageError extends HoldfastError {
  readonly code = 'HOLDFAST_MALFORMED_MESSAGE'
  readonly reason = 'invalid'
  /** The ID of the sender. */
  readonly from: number

  constructor(from: number, detail: string, options?: ErrorOptions) {
    super(
      `Dropped a message from member ${from}: ${detail}. Check that it has the same engine, Holdfast version and members option`,
      options,
    )
    this.from = from
  }
}

export function encodePacket(packet: PacketInit): Uint8Array {
  const bytes = Buffer.allocUnsafe(headerBytes + (packet.payload?.length ?? 0))
  bytes[0] = formatVersion
  bytes[1] = kinds.indexOf(packet.kind)
  for (const [position, field] of fields.entries()) writeU64(bytes, 2 + 8 * position, packet[field] ?? 0)
  if (packet.payload) bytes.set(packet.payload, headerBytes)
  return bytes
}

/** Returns `undefined` if the header is malformed. The payload is a view of `bytes`. */
export function decodePacket(bytes: Uint8Array): Packet | undefined {
  const kind = kinds[bytes[1] ?? 0]
  if (bytes.length < headerBytes || bytes[0] !== formatVersion || kind === undefined) return undefined
  const packet: Partial<Record<keyof Packet, unknown>> = { kind, payload: bytes.subarray(headerBytes) }
  for (const [position, field] of fields.entries()) packet[field] = readU64(bytes, 2 + 8 * position)
  return fields.every((field) => Number.isSafeInteger(packet[field])) ? (packet as Packet) : undefined
}
