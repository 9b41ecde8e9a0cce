/** The format of the packets between two Paxos engines: a kind, u64 fields, and a payload. */
import { privateSlab, readU64, writeU64 } from 'holdfast/internal'

/**
 * The first two kinds are unordered. A `fragment` is continued by the next packet of its session. `behind`
 * refuses a prepare or a promise, whose sender must copy the log first.
 */
const kinds = ['status', 'heartbeat', 'fragment', 'paxos', 'behind'] as const
const fields = ['configurationId', 'senderEpoch', 'receiverEpoch', 'sequence', 'acknowledged'] as const
const headerBytes = 1 + 8 * fields.length

export interface Packet extends Readonly<Record<(typeof fields)[number], number>> {
  readonly kind: (typeof kinds)[number]
  readonly payload: Uint8Array
}

/** An outgoing packet. Omitted fields are 0 or empty. */
export interface PacketInit extends Pick<Packet, 'kind'>, Partial<Omit<Packet, 'kind' | 'payload'>> {
  /** The payload in parts. */
  readonly chunks?: readonly Uint8Array[]
}

/** Returns the header, followed by the chunks of the payload, which are not copied. */
export function encodePacket(packet: PacketInit): Uint8Array[] {
  const header = privateSlab.allocate(headerBytes)
  header[0] = kinds.indexOf(packet.kind)
  for (const [position, field] of fields.entries()) writeU64(header, 1 + 8 * position, packet[field] ?? 0)
  return [header, ...(packet.chunks ?? [])]
}

/** Returns `undefined` if the header is malformed. The payload is a view of `bytes`. */
export function decodePacket(bytes: Uint8Array): Packet | undefined {
  const kind = kinds[bytes[0] ?? 0]
  if (bytes.length < headerBytes || kind === undefined) return undefined
  const packet: Partial<Record<keyof Packet, unknown>> = { kind, payload: bytes.subarray(headerBytes) }
  for (const [position, field] of fields.entries()) packet[field] = readU64(bytes, 1 + 8 * position)
  return fields.every((field) => Number.isSafeInteger(packet[field])) ? (packet as Packet) : undefined
}
