/**
 * Reliable FIFO sessions with one peer, over a transport that loses, duplicates and reorders packets.
 *
 * A session is identified by one epoch from each side. Epochs never repeat, even across restarts, so a packet
 * from an earlier session is never delivered. Messages are fragmented, because OmniPaxos sends a node all of
 * its missing entries in one message.
 *
 * @see Ng, Haridi and Carbone 2023, "Omni-Paxos", which assumes session-based FIFO perfect links
 */
import { privateSlab } from 'holdfast/internal'
import type { Packet, PacketInit } from './packet.ts'

const fragmentBytes = 32 * 1024
const windowPackets = 256
const retransmitPackets = 32
const retransmitTicks = 2
/** Limit on unacknowledged data, in addition to the largest message of the session. */
const maxBacklogBytes = 32 * 1024 * 1024

export interface LinkDeps {
  readonly nextEpoch: () => number
  /** The number of ticks without a packet after which a session ends. */
  readonly maxSilentTicks: number
  readonly transmit: (packet: PacketInit) => void
  readonly deliver: (kind: Packet['kind'], message: Uint8Array) => void
  /** Called when a session begins or ends. */
  readonly onSessionChanged: () => void
}

interface Fragment extends Required<Pick<PacketInit, 'kind' | 'sequence' | 'chunks'>> {
  readonly bytes: number
}

class Session {
  readonly unacknowledged = new Map<number, Fragment>()
  readonly outOfOrder = new Map<number, Packet>()
  readonly fragments: Uint8Array[] = []
  /** The highest sequence number at each stage. */
  queued = 0
  sent = 0
  acknowledged = 0
  received = 0
  backlogBytes = 0
  largestBytes = 0
  stalledTicks = 0
}

export class SessionLink {
  readonly #deps: LinkDeps
  #epoch: number
  #peerEpoch = 0
  #silentTicks = 0
  #session: Session | undefined

  constructor(deps: LinkDeps) {
    this.#deps = deps
    this.#epoch = deps.nextEpoch()
  }

  get isConnected(): boolean {
    return this.#session !== undefined
  }

  /** Queues a message in the current session, or drops it if there is none. Its chunks must never change. */
  send(kind: 'paxos' | 'behind', message: readonly Uint8Array[]): void {
    const session = this.#session
    if (session === undefined) return
    const fragments = split(message)
    let messageBytes = 0
    for (const [position, { chunks, bytes }] of fragments.entries()) {
      const sequence = ++session.queued
      const isLast = position === fragments.length - 1
      session.unacknowledged.set(sequence, { kind: isLast ? kind : 'fragment', sequence, chunks, bytes })
      messageBytes += bytes
    }
    session.backlogBytes += messageBytes
    session.largestBytes = Math.max(session.largestBytes, messageBytes)
    this.#fillWindow(session)
  }

  /** Sends a packet once, together with the epochs and an acknowledgement. */
  transmit(packet: PacketInit): void {
    // Do not confirm the epoch of a silent peer, or it would open a session that works in one direction only.
    const receiverEpoch = this.#silentTicks < this.#deps.maxSilentTicks ? this.#peerEpoch : 0
    const acknowledged = this.#session?.received ?? 0
    this.#deps.transmit({ senderEpoch: this.#epoch, receiverEpoch, acknowledged, ...packet })
  }

  receive(packet: Packet): void {
    if (packet.senderEpoch < this.#peerEpoch) return
    this.#silentTicks = 0
    if (packet.senderEpoch > this.#peerEpoch) {
      this.#peerEpoch = packet.senderEpoch
      this.#setSession(undefined)
      this.transmit({ kind: 'status' })
    }
    if (packet.kind === 'heartbeat') this.#deps.deliver(packet.kind, packet.payload)
    if (packet.receiverEpoch !== this.#epoch) return
    const session = this.#session ?? new Session()
    this.#setSession(session)
    this.#acknowledge(session, packet.acknowledged)
    this.#reassemble(session, packet)
  }

  tick(): void {
    this.#silentTicks += 1
    this.transmit({ kind: 'status' })
    const session = this.#session
    if (session === undefined) return
    if (
      this.#silentTicks >= this.#deps.maxSilentTicks ||
      session.backlogBytes > maxBacklogBytes + session.largestBytes
    )
      this.reset()
    else if (session.sent > session.acknowledged && ++session.stalledTicks > retransmitTicks) {
      session.stalledTicks = 0
      for (let offset = 1; offset <= retransmitPackets; offset++)
        this.#transmitQueued(session, session.acknowledged + offset)
    }
  }

  /** Ends the session on both sides. */
  reset(): void {
    this.#epoch = this.#deps.nextEpoch()
    this.#setSession(undefined)
  }

  #setSession(session: Session | undefined): void {
    if (session === this.#session) return
    this.#session = session
    this.#deps.onSessionChanged()
  }

  #acknowledge(session: Session, sequence: number): void {
    while (session.acknowledged < Math.min(sequence, session.sent)) {
      session.acknowledged += 1
      session.backlogBytes -= session.unacknowledged.get(session.acknowledged)?.bytes ?? 0
      session.unacknowledged.delete(session.acknowledged)
      session.stalledTicks = 0
    }
    this.#fillWindow(session)
  }

  #fillWindow(session: Session): void {
    while (session.sent < Math.min(session.queued, session.acknowledged + windowPackets))
      this.#transmitQueued(session, ++session.sent)
  }

  #transmitQueued(session: Session, sequence: number): void {
    const packet = session.unacknowledged.get(sequence)
    if (packet !== undefined) this.transmit(packet)
  }

  #reassemble(session: Session, packet: Packet): void {
    const { outOfOrder, fragments } = session
    if (packet.sequence <= session.received || packet.sequence > session.received + windowPackets) return
    outOfOrder.set(packet.sequence, packet)
    // A delivery may reset the link.
    while (session === this.#session) {
      const next = outOfOrder.get(session.received + 1)
      if (next === undefined) return
      outOfOrder.delete(++session.received)
      // Acknowledge a long transfer before its window is exhausted.
      if (session.received % (windowPackets / 4) === 0) this.transmit({ kind: 'status' })
      fragments.push(next.payload)
      if (next.kind !== 'fragment') this.#deps.deliver(next.kind, privateSlab.concat(fragments.splice(0)))
    }
  }
}

/** Divides a message into at least one fragment, without copying it. */
function split(message: readonly Uint8Array[]): Pick<Fragment, 'chunks' | 'bytes'>[] {
  let last = { chunks: [] as Uint8Array[], bytes: 0 }
  const fragments = [last]
  for (const chunk of message) {
    for (let at = 0; at < chunk.length;) {
      if (last.bytes === fragmentBytes) {
        last = { chunks: [], bytes: 0 }
        fragments.push(last)
      }
      const part = chunk.subarray(at, at + fragmentBytes - last.bytes)
      last.chunks.push(part)
      last.bytes += part.length
      at += part.length
    }
  }
  return fragments
}
