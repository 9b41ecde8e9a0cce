/** Accepts connections. Whoever does not show in time to be a member is cut off. */
import { once } from 'node:events'
import { createServer, type Server, type Socket } from 'node:net'
import { createServer as createTlsServer } from 'node:tls'
import type { Address } from './address.ts'
import type { TlsIdentity } from './tls-identity.ts'

const strangersMax = 100
const strangerMsMax = 5000

export class Listener {
  readonly #server: Server
  readonly #sockets = new Set<Socket>()
  /** Those of nobody yet, the oldest first, and what cuts them off. */
  readonly #strangers = new Map<Socket, NodeJS.Timeout>()

  /** `serve` gets each connection, with TLS when that is done; `fail` is told why it was not. */
  constructor(tls: TlsIdentity | undefined, serve: (socket: Socket) => void, fail: (error: Error) => void) {
    // Without a good certificate the handshake succeeds, too, so that the other side can be told what is wrong.
    const asked = { ...tls, requestCert: true, rejectUnauthorized: false, minVersion: 'TLSv1.3' } as const
    const noDelay = true
    this.#server =
      tls === undefined ? createServer({ noDelay }, serve) : createTlsServer({ ...asked, noDelay }, serve)
    this.#server.on('tlsClientError', fail)
    this.#server.on('connection', (socket: Socket) => this.#watch(socket))
  }

  /** @throws the system's error: the address is in use, or not this machine's */
  async listen({ host, port }: Address): Promise<void> {
    await once(this.#server.listen(port, host), 'listening')
  }

  /** The connection is a member's, and may stay. */
  admit({ remoteAddress, remotePort }: Socket): void {
    // With TLS, it is another socket than the one that was accepted.
    for (const socket of this.#strangers.keys())
      if (socket.remotePort === remotePort && socket.remoteAddress === remoteAddress) this.#forget(socket)
  }

  async close(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy()
    if (this.#server.listening) await once(this.#server.close(), 'close')
  }

  #watch(socket: Socket): void {
    // A member needs but a moment, so the oldest goes.
    const [oldest] = this.#strangers.keys()
    if (oldest !== undefined && this.#strangers.size === strangersMax) this.#cutOff(oldest)
    this.#sockets.add(socket)
    this.#strangers.set(
      socket,
      setTimeout(() => this.#cutOff(socket), strangerMsMax),
    )
    socket.on('close', () => {
      this.#forget(socket)
      this.#sockets.delete(socket)
    })
  }

  #cutOff(stranger: Socket): void {
    stranger.destroy()
    this.#forget(stranger)
  }

  #forget(stranger: Socket): void {
    clearTimeout(this.#strangers.get(stranger))
    this.#strangers.delete(stranger)
  }
}
