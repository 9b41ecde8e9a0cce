/**
 * Members that talk over TCP, with TLS or, in a network where everybody is trusted, without.
 *
 * A member receives over connections that it made itself, to the address that the cluster knows of the other. So a process that takes
 * itself for another member by mistake is heard by nobody, and casts no vote. Snapshots come over connections of their own.
 *
 * Everything that comes in is checked and limited. A connection that does not show in five seconds and 4 KiB that it is a member's is
 * closed.
 */
import { randomUUID } from 'node:crypto'
import type { Socket } from 'node:net'
import { InvalidArgumentError, messageOf } from '../base/index.ts'
import { parseAddress } from './address.ts'
import { admit } from './admission.ts'
import { dial, listenTo } from './dial.ts'
import { messageBytesMax, readFrames, toFrame } from './frames.ts'
import { greetingBytesMax, type Hello, parseAnswer, readHello, toGreeting } from './handshake.ts'
import { Listener } from './listener.ts'
import { Peer } from './peer.ts'
import { type Incoming, receiveData, sendData } from './snapshot-transfer.ts'
import type { TlsIdentity } from './tls-identity.ts'
import type { Transport, TransportMember, TransportReceiver } from './transport.ts'
import { Warnings } from './warnings.ts'

export interface TcpTransportOptions {
  /** Without it, whoever reaches the port can pose as a member. */
  readonly tls?: TlsIdentity
}

/** Carries messages over TCP. What an operator should know are process warnings named `HoldfastTransportWarning`. */
export function tcpTransport(options: TcpTransportOptions = {}): Transport {
  return new TcpTransport(options.tls)
}

class TcpTransport implements Transport {
  readonly #tls: TlsIdentity | undefined
  readonly #process = randomUUID()
  readonly #listener: Listener
  readonly #peers = new Map<number, Peer>()
  readonly #warnings = new Warnings()
  #membersIndex = 0
  /** Both are set by {@link start}, which comes first. */
  #own!: TransportMember
  #receiver!: TransportReceiver

  constructor(tls: TlsIdentity | undefined) {
    this.#tls = tls
    this.#listener = new Listener(
      tls,
      (socket) => void this.#serve(socket),
      ({ message }) =>
        this.#warnings.warn(`A TLS handshake failed: ${message}; does the other side trust our certificate?`),
    )
  }

  async start(own: TransportMember, receiver: TransportReceiver): Promise<void> {
    this.#own = own
    this.#receiver = receiver
    if (own.address === undefined) return
    const address = parseAddress(own.address)
    try {
      await this.#listener.listen(address)
    } catch (cause) {
      const next = `give member ${own.id} an address of this machine that is free`
      const message = `Cannot listen at ${own.address}: ${messageOf(cause)}; ${next}`
      throw new InvalidArgumentError('address', message, { cause })
    }
  }

  setMembers(members: ReadonlyMap<number, string>, index: number): void {
    this.#membersIndex = index
    for (const [id, peer] of this.#peers) if (members.get(id) !== peer.address) this.#remove(id, peer)
    for (const [id, address] of members)
      if (id !== this.#own.id && !this.#peers.has(id)) this.#add(id, address)
  }

  send(to: number, message: Uint8Array): void {
    if (message.length <= messageBytesMax) this.#peers.get(to)?.outbox.send(message)
    else this.#warnings.warn(`Dropped a message to member ${to}: it has more than ${messageBytesMax} bytes`)
  }

  async sendSnapshot(
    to: number,
    message: Uint8Array,
    bytes: number,
    read: (from: number) => AsyncIterable<Uint8Array>,
  ): Promise<void> {
    const peer = this.#peers.get(to)
    if (peer === undefined) throw new Error(`Cannot send a snapshot to ${to}: it is no member`)
    const hello = this.#hello(to, bytes)
    const say = [hello, toFrame(message)]
    const connection = await dial({ address: peer.address, tls: this.#tls, signal: peer.signal, say })
    try {
      await sendData(connection, bytes, read)
    } finally {
      connection.socket.destroy()
    }
  }

  async close(): Promise<void> {
    for (const [id, peer] of this.#peers) this.#remove(id, peer)
    await this.#listener.close()
  }

  #add(id: number, address: string): Peer {
    const peer = new Peer({
      address,
      listen: (signal, onAnswer) => this.#listenTo(id, address, signal, onAnswer),
      report: (error) =>
        this.#warnings.warn(`No connection to member ${id} at ${address}: ${messageOf(error)}; trying again`),
    })
    this.#peers.set(id, peer)
    return peer
  }

  #remove(id: number, peer: Peer): void {
    peer.close()
    this.#peers.delete(id)
  }

  #listenTo(
    id: number,
    address: string,
    signal: AbortSignal,
    onAnswer: (process: string) => void,
  ): Promise<void> {
    let hasAnswered = false
    return listenTo({ address, tls: this.#tls, signal, say: [this.#hello(id, undefined)] }, (frame) => {
      if (hasAnswered) {
        this.#receiver.message(id, frame)
        return
      }
      const answer = parseAnswer(frame)
      this.#assertUnchanged(id, answer)
      onAnswer(answer.process)
      hasAnswered = true
    })
  }

  #assertUnchanged(id: number, { storageId }: Pick<Hello, 'storageId'>): void {
    if (this.#receiver.isUnchanged(id, storageId)) return
    throw new Error(
      `member ${id} has another storage than before, and does not know how it has voted: remove it, and add a new member with a new id`,
    )
  }

  #hello(to: number, snapshotBytes: number | undefined): Uint8Array {
    const { cluster, id: from, address } = this.#own
    return toGreeting({
      cluster,
      from,
      to,
      address,
      process: this.#process,
      storageId: this.#own.storageId,
      membersIndex: this.#membersIndex,
      snapshotBytes,
    })
  }

  #answer(have: number, refusal?: string): Uint8Array {
    return toGreeting({ process: this.#process, storageId: this.#own.storageId, have, refusal })
  }

  async #serve(socket: Socket): Promise<void> {
    const { remoteAddress } = socket
    const limit = { payloadBytesMax: greetingBytesMax }
    const frames = readFrames(socket, limit)
    try {
      const hello = await readHello(frames)
      const peer = this.#admit(hello, socket)
      limit.payloadBytesMax = messageBytesMax
      if (hello.snapshotBytes === undefined) this.#sendTo(peer, socket)
      else await this.#receiveSnapshot(peer, hello, { socket, frames })
    } catch (error) {
      this.#warnOfClosed(remoteAddress, error)
      socket.end(this.#answer(0, messageOf(error)))
    }
    // The other side hangs up. Until then it is read: closed with something unread, the connection would lose the answer.
    await readToEnd(frames)
  }

  #warnOfClosed(address: string | undefined, error: unknown): void {
    this.#warnings.warn(`Closed a connection from ${address}: ${messageOf(error)}`)
  }

  #admit(hello: Hello, socket: Socket): Peer {
    const peer = this.#peers.get(hello.from)
    const { address, process } = peer ?? {}
    const known = { own: this.#own, membersIndex: this.#membersIndex, address, process }
    const admitted = admit(hello, socket, known)
    this.#assertUnchanged(hello.from, hello)
    this.#listener.admit(socket)
    return peer ?? this.#add(hello.from, admitted)
  }

  #sendTo(peer: Peer, socket: Socket): void {
    socket.write(this.#answer(0))
    peer.outbox.connect(socket)
    peer.wake()
  }

  #receiveSnapshot(peer: Peer, { from, snapshotBytes = 0 }: Hello, incoming: Incoming): Promise<void> {
    return peer.receiveSnapshot(incoming.socket, () =>
      receiveData(
        incoming,
        snapshotBytes,
        (message) => this.#receiver.snapshot(from, message, snapshotBytes),
        (have) => incoming.socket.write(this.#answer(have)),
      ),
    )
  }
}

async function readToEnd(frames: AsyncIterator<Uint8Array>): Promise<void> {
  try {
    while ((await frames.next()).done !== true);
  } catch {
    // It has ended.
  }
}
