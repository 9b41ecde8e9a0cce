/** Accepts inbound connections, and closes those that do not complete the handshake in time. */
import { once } from 'node:events'
import { createServer, type Server, type Socket } from 'node:net'
import { createServer as createTlsServer } from 'node:tls'
import type { Address } from './address.ts'
import type { TlsIdentity } from './tls-identity.ts'

const maxUnauthenticated = 100
const handshakeTimeoutMs = 5000

export class Listener {
  readonly #server: Server
  readonly #sockets = new Set<Socket>()
  /** Unauthenticated connections and their handshake timers, oldest first. */
  readonly #unauthenticated = new Map<Socket, NodeJS.Timeout>()

  /**
   * Calls `serve` for each connection, after the TLS handshake if there is one, and `onTlsError` if that
   * handshake fails.
   */
  constructor(
    tls: TlsIdentity | undefined,
    serve: (socket: Socket) => void,
    onTlsError: (error: Error) => void,
  ) {
    // Accept invalid certificates here and reject them during admission, so that the peer learns the reason.
    const tlsOptions = {
      ...tls,
      requestCert: true,
      rejectUnauthorized: false,
      minVersion: 'TLSv1.3',
    } as const
    const noDelay = true
    this.#server =
      tls === undefined
        ? createServer({ noDelay }, serve)
        : createTlsServer({ ...tlsOptions, noDelay }, serve)
    this.#server.on('tlsClientError', onTlsError)
    this.#server.on('connection', (socket: Socket) => this.#track(socket))
  }

  /** Starts listening. Throws the system error if the address is in use or is not local. */
  async listen({ host, port }: Address): Promise<void> {
    await once(this.#server.listen(port, host), 'listening')
  }

  /** Marks a connection as authenticated and cancels its handshake timer. */
  admit({ remoteAddress, remotePort }: Socket): void {
    // Match by remote endpoint, because a TLS socket is a different object from the accepted TCP socket.
    for (const socket of this.#unauthenticated.keys())
      if (socket.remotePort === remotePort && socket.remoteAddress === remoteAddress)
        this.#cancelTimeout(socket)
  }

  async close(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy()
    if (this.#server.listening) await once(this.#server.close(), 'close')
  }

  #track(socket: Socket): void {
    // At the limit, evict the oldest connection, because real members complete the handshake quickly.
    const [oldest] = this.#unauthenticated.keys()
    if (oldest !== undefined && this.#unauthenticated.size === maxUnauthenticated) this.#evict(oldest)
    this.#sockets.add(socket)
    this.#unauthenticated.set(
      socket,
      setTimeout(() => this.#evict(socket), handshakeTimeoutMs),
    )
    socket.on('close', () => {
      this.#cancelTimeout(socket)
      this.#sockets.delete(socket)
    })
  }

  #evict(socket: Socket): void {
    socket.destroy()
    this.#cancelTimeout(socket)
  }

  #cancelTimeout(socket: Socket): void {
    clearTimeout(this.#unauthenticated.get(socket))
    this.#unauthenticated.delete(socket)
  }
}
