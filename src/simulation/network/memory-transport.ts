/**
 * One node's end of a {@link MemoryNetwork}.
 *
 * It connects by the same rules as the TCP transport, so that configuration mistakes have the same effects: a
 * node receives messages only from the peers that it has dialed, and sends only to those that dial it.
 */
import { Slab } from '../../base/codec/index.ts'
import { checkBytes } from '../../base/index.ts'
import type { PeerAddress, Transport, TransportMember, TransportReceiver } from './transport.ts'

/** Not the private slab, because a receiver owns its messages. */
const messageSlab = new Slab()

/** The network operations that a transport uses. */
export interface Wires {
  attach(transport: MemoryTransport): void
  detach(transport: MemoryTransport): void
  listenerAt(address: string): MemoryTransport | undefined
  /** Returns whether every message from `from` to `to` is dropped. */
  isCut(from: number, to: number): boolean
  /** Calls `arrive` once for each copy of a message that gets through. */
  carry(from: number, to: number, arrive: () => void): void
  /** Resolves after the latency of the link. */
  traverse(from: number, to: number): Promise<void>
  /** Requests a step, in which the transports dial their peers. */
  wake(): void
}

export class MemoryTransport implements Transport {
  readonly #wires: Wires
  /** The peers that have dialed this node, by id. */
  readonly #subscribers = new Map<number, MemoryTransport>()
  #addresses: ReadonlyMap<number, PeerAddress> = new Map()
  /** The functions that fail the incoming snapshot transfers. */
  readonly #transfers = new Set<(error: Error) => void>()
  #isClosed = false
  /** Both fields are assigned by {@link start}, which must be called first. */
  self!: TransportMember
  #receiver!: TransportReceiver

  constructor(wires: Wires) {
    this.#wires = wires
  }

  async start(self: TransportMember, receiver: TransportReceiver): Promise<void> {
    this.self = self
    this.#receiver = receiver
    this.#isClosed = false
    this.#addresses = new Map()
    this.#wires.attach(this)
  }

  setPeers(peers: ReadonlyMap<number, PeerAddress>): void {
    // As over TCP, a change of address ends the connections in both directions.
    for (const [id, { address }] of this.#addresses) {
      if (peers.get(id)?.address === address) continue
      this.#subscribers.delete(id)
      const peer = this.#listenerOf(id)
      if (peer && peer.#subscribers.get(this.self.id) === this) peer.#subscribers.delete(this.self.id)
    }
    this.#addresses = peers
    this.#wires.wake()
  }

  send(to: readonly number[], chunks: readonly Uint8Array[]): void {
    for (const chunk of chunks) checkBytes('chunks', chunk, 'an array of Uint8Array')
    for (const id of to) {
      const peer = this.#subscribers.get(id)
      if (peer === undefined || !this.#feeds(peer)) continue
      this.#wires.carry(this.self.id, id, () => {
        if (peer.#isClosed || peer.#addresses.get(this.self.id)?.address !== this.self.address) return
        // Copy only now, as a congested socket would, so that a sender that changes its chunks is found out.
        peer.#receiver.message(this.self.id, messageSlab.concat(chunks))
      })
    }
  }

  async sendSnapshot(
    to: number,
    message: Uint8Array,
    bytes: number,
    read: (from: number) => AsyncIterable<Uint8Array>,
  ): Promise<void> {
    const peer = this.#listenerOf(to)
    if (peer === undefined || !this.#handshake(peer)) throw new Error(`Member ${to} is unreachable`)
    const transfer = async (): Promise<void> => {
      await this.#traverse(peer)
      const incoming = await peer.#receiver.snapshot(this.self.id, messageSlab.copy(message), bytes)
      for await (const chunk of read(incoming.offset)) {
        await this.#traverse(peer)
        await incoming.write(messageSlab.copy(chunk))
      }
      await incoming.finish()
      await peer.#traverse(this)
    }
    // The receiver may never return, for example if it crashes while its disk hangs.
    await new Promise<void>((resolve, reject) => {
      peer.#transfers.add(reject)
      void transfer()
        .then(resolve, reject)
        .finally(() => peer.#transfers.delete(reject))
    })
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#wires.detach(this)
    for (const reject of this.#transfers) reject(new Error(`Member ${this.self.id} is unreachable`))
    this.dropBrokenConnections()
  }

  dropBrokenConnections(): void {
    for (const [id, peer] of this.#subscribers) {
      if (this.#feeds(peer)) continue
      this.#subscribers.delete(id)
      if (!peer.#isClosed) peer.#receiver.disconnected?.(this.self.id, new Error('the link is down'))
    }
  }

  /** Dials the peers that are not connected. */
  reconnect(): void {
    this.dropBrokenConnections()
    for (const [id, { address }] of this.#addresses) {
      const peer = this.#wires.listenerAt(address)
      if (peer === undefined || peer.self.id === this.self.id) continue
      if (peer.#subscribers.get(this.self.id) === this) continue
      // Another node refuses the connection, but has been greeted.
      if (!this.#handshake(peer) || peer.self.id !== id) continue
      peer.#subscribers.set(this.self.id, this)
      peer.#receiver.connected?.(this.self.id)
      this.#receiver.connected?.(id)
    }
  }

  #listenerOf(id: number): MemoryTransport | undefined {
    const address = this.#addresses.get(id)?.address
    const listener = address === undefined ? undefined : this.#wires.listenerAt(address)
    return listener?.self.id === id ? listener : undefined
  }

  /** Returns whether the connection that `peer` opened to this node still works. */
  #feeds(peer: MemoryTransport): boolean {
    return this.#reaches(peer) && this.#addresses.has(peer.self.id) && peer.#listenerOf(this.self.id) === this
  }

  #reaches(peer: MemoryTransport): boolean {
    return !this.#isClosed && !peer.#isClosed && !this.#wires.isCut(this.self.id, peer.self.id)
  }

  async #traverse(peer: MemoryTransport): Promise<void> {
    await this.#wires.traverse(this.self.id, peer.self.id)
    if (!this.#reaches(peer)) throw new Error(`Member ${peer.self.id} is unreachable`)
  }

  #handshake(listener: MemoryTransport): boolean {
    return this.#reaches(listener) && listener.#reaches(this) && listener.#admit(this)
  }

  #admit(dialer: MemoryTransport): boolean {
    const { cluster, id, address } = dialer.self
    if (cluster !== this.self.cluster || address === undefined) return false
    this.#receiver.greeted(id, address)
    return this.#addresses.has(id) && (this.#listenerOf(id) ?? dialer) === dialer
  }
}
