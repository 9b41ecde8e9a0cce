/**
 * TCP transport with mutual TLS, or on request without it.
 *
 * A member receives messages only on connections that it opened itself, to the addresses that it has chosen. A
 * process that is misconfigured with another member's id therefore cannot disturb a working connection.
 * Snapshots use separate connections.
 *
 * All input is validated and limited in size. An inbound connection is closed unless it sends a valid
 * handshake of at most 4 KiB within five seconds.
 */
import { randomUUID } from 'node:crypto'
import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import { InvalidArgumentError } from 'holdfast'
import { checkBytes, checkOptions, invalidArgument, messageOf } from 'holdfast/internal'
import type { PeerAddress, TransportMember, TransportReceiver } from 'holdfast/internal/simulation'
import type { MemberTransport } from '../base/index.ts'
import { checkAdvertisedAddress, parseAddress } from './address.ts'
import { checkGreeting, checkProcess, checkRecipient } from './admission.ts'
import { type DialOptions, dial, subscribeToPeer } from './dial.ts'
import { maxMessageBytes, readFrames, toFrame, toSharedFrame } from './frames.ts'
import { encodeHandshake, type Hello, maxHandshakeBytes, parseReply, readHello } from './handshake.ts'
import { Listener } from './listener.ts'
import { Peer } from './peer.ts'
import { type IncomingConnection, receiveData, sendData } from './snapshot-transfer.ts'
import { assertAuthorized, Credentials, type TlsIdentity } from './tls-identity.ts'

const warningPeriodMs = 10 * 60 * 1000
const maxWarnings = 50

/** Rate-limited process warnings. Emits at most 50 distinct messages per ten minutes, each only once. */
class Warnings {
  readonly #emitted = new Set<string>()
  #periodStart = 0

  warn(message: string): void {
    if (performance.now() - this.#periodStart > warningPeriodMs) {
      this.#periodStart = performance.now()
      this.#emitted.clear()
    }
    if (this.#emitted.has(message) || this.#emitted.size === maxWarnings) return
    this.#emitted.add(message)
    process.emitWarning(message, 'HoldfastTransportWarning')
  }
}

/** Options of {@link tcpTransport}. Exactly one of `tls` and `insecure: true` is required. */
export interface TcpTransportOptions {
  /** Credentials for mutual TLS. */
  readonly tls?: TlsIdentity | undefined
  /**
   * Uses plain TCP. Anyone who reaches the port can then impersonate a member, and read and change the state. On
   * the loopback interface, that is every local user. Default: false.
   */
  readonly insecure?: boolean | undefined
}

/** A transport over TCP. */
export interface TcpTransport extends MemberTransport {
  /**
   * Replaces the credentials. An established connection stays open if the certificate that its peer presented
   * is signed by an authority in the new `ca`. All other connections are closed.
   *
   * @throws {InvalidArgumentError} If the credentials are malformed, the certificate is expired, not valid yet, not
   *   signed by an authority in `ca`, or meant for another host or use, or the transport is insecure. Nothing is changed.
   */
  setTls(tls: TlsIdentity): void
}

/** The remedy for a member that has neither credentials nor the permission to run without them. */
export const transportAdvice: string =
  'Pass `transport: tcpTransport({ tls: { key, cert, ca } })`. If you trust everyone who can reach the port, ' +
  'including every local user, you can pass `transport: tcpTransport({ insecure: true })` instead'

/**
 * Creates a TCP transport. It reports problems as process warnings named `HoldfastTransportWarning`.
 *
 * @throws {InvalidArgumentError} If the options have both or neither of `tls` and `insecure: true`, or the
 *   credentials are malformed.
 */
export function tcpTransport(options: TcpTransportOptions): TcpTransport
export function tcpTransport(options: TcpTransportOptions = {}): TcpTransport {
  checkOptions(options, ['tls', 'insecure'])
  const { tls, insecure = false } = options
  // An environment variable would supply the string "false", which is truthy.
  if (typeof insecure !== 'boolean') throw invalidArgument('insecure', 'a boolean', insecure)
  if (tls === undefined && !insecure)
    throw new InvalidArgumentError(
      'tls',
      `Cannot authenticate members: \`tls\` is undefined. ${transportAdvice}`,
    )
  if (tls !== undefined && insecure)
    throw new InvalidArgumentError(
      'insecure',
      'Cannot use both `tls` and `insecure: true`. Remove one of them',
    )
  return new SocketTransport(tls === undefined ? undefined : new Credentials(tls))
}

class SocketTransport implements TcpTransport {
  #credentials: Credentials | undefined
  /** The connections in both directions, whose peers a new authority may no longer vouch for. */
  readonly #tlsSockets = new Set<TLSSocket>()
  readonly #processId = randomUUID()
  readonly #peers = new Map<number, Peer>()
  readonly #warnings = new Warnings()
  /**
   * A separate rate limit for warnings about unauthenticated connections. Anyone who can reach the port can
   * exhaust it, which must not suppress the warnings about members.
   */
  readonly #strangerWarnings = new Warnings()
  #addresses: ReadonlyMap<number, PeerAddress> = new Map()
  /** Set from {@link start} until {@link close}. */
  #listener: Listener | undefined
  /** Both fields are assigned by {@link start}, which must be called first. */
  #self!: TransportMember
  #receiver!: TransportReceiver

  constructor(credentials: Credentials | undefined) {
    this.#credentials = credentials
  }

  get certificateExpiresAtMs(): number | undefined {
    return this.#credentials?.expiresAtMs
  }

  async start(self: TransportMember, receiver: TransportReceiver): Promise<void> {
    this.#self = self
    this.#receiver = receiver
    this.#listener = new Listener(
      this.#credentials?.tls,
      (socket) => void this.#serve(socket),
      // Only the peer knows why it has hung up. A crash looks the same here as a certificate that it distrusts.
      ({ message }) =>
        this.#warnAboutConnection(
          this.#strangerWarnings,
          `TLS handshake failed: ${message}. If a member keeps failing to connect, its own warnings say why`,
        ),
    )
    const { listen = self.address } = self
    if (listen === undefined) return
    const address = parseAddress(listen)
    const describe = (error: unknown): string => `Cannot listen on ${listen}: ${messageOf(error)}`
    try {
      await this.#listener.listen(address, (error) => this.#warnings.warn(`${describe(error)}. Retrying`))
    } catch (cause) {
      const advice = `Assign member ${self.id} a local address that is not in use, or set \`listen\``
      throw new InvalidArgumentError('address', `${describe(cause)}. ${advice}`, { cause })
    }
  }

  checkAddress(address: string): void {
    checkAdvertisedAddress(address)
  }

  setTls(tls: TlsIdentity): void {
    if (this.#credentials === undefined)
      throw new InvalidArgumentError(
        'tls',
        'Cannot enable TLS on an insecure transport. Restart the member with tcpTransport({ tls })',
      )
    const credentials = new Credentials(tls)
    credentials.assertAcceptable(this.#listener && this.#self.address)
    this.#listener?.setTls(credentials.tls)
    this.#credentials = credentials
    for (const socket of this.#tlsSockets) if (!credentials.hasSigned(socket)) socket.destroy()
  }

  setPeers(peers: ReadonlyMap<number, PeerAddress>): void {
    if (this.#listener === undefined) return
    this.#addresses = peers
    for (const [id, peer] of this.#peers) if (peers.get(id)?.address !== peer.address) this.#remove(id, peer)
    for (const [id, { address }] of peers) if (!this.#peers.has(id)) this.#add(id, address)
  }

  send(to: readonly number[], chunks: readonly Uint8Array[]): void {
    for (const chunk of chunks) checkBytes('chunks', chunk, 'an array of Uint8Array')
    const frame = toSharedFrame(chunks)
    for (const id of to) {
      if (frame.payloadBytes <= maxMessageBytes) this.#peers.get(id)?.outbox.send(frame)
      else this.#warnings.warn(`Dropped a message to member ${id}: it exceeds ${maxMessageBytes} bytes`)
    }
  }

  async sendSnapshot(
    to: number,
    message: Uint8Array,
    bytes: number,
    read: (from: number) => AsyncIterable<Uint8Array>,
  ): Promise<void> {
    checkBytes('message', message)
    const peer = this.#peers.get(to)
    if (peer === undefined) throw new Error(`Cannot send a snapshot to unknown member ${to}`)
    const hello = this.#hello(to, bytes)
    const initialFrames = [hello, toFrame(message)]
    const connection = await dial(this.#dialOptions(peer.address, peer.signal, initialFrames))
    try {
      await sendData(connection, bytes, read)
    } finally {
      connection.socket.destroy()
    }
  }

  async close(): Promise<void> {
    const listener = this.#listener
    this.#listener = undefined
    for (const [id, peer] of this.#peers) this.#remove(id, peer)
    await listener?.close()
  }

  #add(id: number, address: string): void {
    const peer = new Peer({
      address,
      listen: (signal, onReply) => this.#subscribe(id, address, signal, onReply),
      report: (error, isPersistent) => {
        this.#receiver.disconnected?.(id, error)
        if (isPersistent && this.#addresses.get(id)?.isMember)
          this.#warnings.warn(`No connection to member ${id} at ${address}: ${messageOf(error)}. Retrying`)
      },
    })
    this.#peers.set(id, peer)
  }

  #remove(id: number, peer: Peer): void {
    peer.close()
    this.#peers.delete(id)
  }

  #subscribe(
    id: number,
    address: string,
    signal: AbortSignal,
    onReply: (processId: string) => void,
  ): Promise<void> {
    let isHandshakeDone = false
    return subscribeToPeer(this.#dialOptions(address, signal, [this.#hello(id, undefined)]), (frame) => {
      if (isHandshakeDone) {
        this.#receiver.message(id, frame)
        return
      }
      onReply(parseReply(frame).processId)
      isHandshakeDone = true
      this.#receiver.connected?.(id)
    })
  }

  #dialOptions(address: string, signal: AbortSignal, initialFrames: readonly Uint8Array[]): DialOptions {
    return {
      address,
      tls: this.#credentials?.tls,
      signal,
      initialFrames,
      onSocket: (socket) => this.#track(socket),
    }
  }

  /** Is silent once the transport has closed, which itself breaks every connection. */
  #warnAboutConnection(warnings: Warnings, message: string): void {
    if (this.#listener !== undefined) warnings.warn(message)
  }

  #track(socket: Socket): void {
    if (!(socket instanceof TLSSocket)) return
    this.#tlsSockets.add(socket)
    socket.once('close', () => this.#tlsSockets.delete(socket))
  }

  #hello(to: number, snapshotBytes: number | undefined): Uint8Array {
    const { cluster, id: from, address } = this.#self
    return encodeHandshake({ cluster, from, to, address, processId: this.#processId, snapshotBytes })
  }

  #reply(received: number, rejection?: string): Uint8Array {
    return encodeHandshake({
      processId: this.#processId,
      received,
      rejection,
    })
  }

  async #serve(socket: Socket): Promise<void> {
    const { remoteAddress } = socket
    const limit = { maxPayloadBytes: maxHandshakeBytes }
    const frames = readFrames(socket, limit)
    this.#track(socket)
    let isStranger = true
    try {
      assertAuthorized(socket)
      // Without TLS, only its admission tells a peer from a stranger.
      isStranger = this.#credentials === undefined
      const hello = await readHello(frames)
      const peer = this.#admit(hello, socket)
      isStranger = false
      limit.maxPayloadBytes = maxMessageBytes
      if (hello.snapshotBytes === undefined) this.#attachOutbox(hello, peer, socket)
      else await this.#receiveSnapshot(peer, hello, { socket, frames })
    } catch (error) {
      const warnings = isStranger ? this.#strangerWarnings : this.#warnings
      this.#warnAboutConnection(warnings, `Closed a connection from ${remoteAddress}: ${messageOf(error)}`)
      socket.end(this.#reply(0, messageOf(error)))
    }
    // Drain until the peer closes. Closing with unread data resets the connection, which can lose the reply.
    await readToEnd(frames)
  }

  #admit(hello: Hello, socket: Socket): Peer {
    const address = checkGreeting(hello, socket, this.#self)
    const listener = this.#listener
    if (listener === undefined) throw new Error('the member is shutting down')
    // Report the peer's address even if it meant to dial another member. Otherwise two members that have
    // swapped addresses might never find each other.
    this.#receiver.greeted(hello.from, address)
    checkRecipient(hello, this.#self)
    const peer = this.#peers.get(hello.from)
    if (peer === undefined)
      throw new Error('the member is shutting down, or has too many peers outside its membership')
    checkProcess(hello, socket, peer)
    listener.admit(socket)
    return peer
  }

  #attachOutbox({ from, processId }: Hello, peer: Peer, socket: Socket): void {
    socket.write(this.#reply(0))
    peer.outbox.connect(socket)
    peer.wake(processId)
    this.#receiver.connected?.(from)
  }

  #receiveSnapshot(
    peer: Peer,
    { from, snapshotBytes = 0 }: Hello,
    incoming: IncomingConnection,
  ): Promise<void> {
    return peer.receiveSnapshot(incoming.socket, () =>
      receiveData(
        incoming,
        snapshotBytes,
        (message) => this.#receiver.snapshot(from, message, snapshotBytes),
        (received) => incoming.socket.write(this.#reply(received)),
      ),
    )
  }
}

async function readToEnd(frames: AsyncIterator<Uint8Array>): Promise<void> {
  try {
    while ((await frames.next()).done !== true);
  } catch {
    // The connection is no longer needed, so errors are harmless.
  }
}
