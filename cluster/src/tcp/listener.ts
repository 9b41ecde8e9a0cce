/** Accepts inbound connections, and closes those that do not complete the handshake in time. */
import assert from 'node:assert/strict'
import dns from 'node:dns/promises'
import { once } from 'node:events'
import { createServer, type Server, type Socket } from 'node:net'
import { createServer as createTlsServer, Server as TlsServer } from 'node:tls'
import type { Address } from './address.ts'
import type { TlsIdentity } from './tls-identity.ts'

const maxUnauthenticated = 100
const handshakeTimeoutMs = 5000
const listenRetryMs = 500

export class Listener {
  readonly #server: Server
  readonly #sockets = new Set<Socket>()
  /** Unauthenticated connections and their handshake timers, oldest first. */
  readonly #unauthenticated = new Map<Socket, NodeJS.Timeout>()
  #retryTimer: NodeJS.Timeout | undefined
  #isClosed = false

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

  /**
   * Starts listening. While `host` does not resolve, calls `onRetry` and keeps trying in the background,
   * because an orchestrator may publish the name only after the process has started.
   *
   * @throws {Error} The system error, if the address is in use or is not local.
   */
  async listen({ host, port }: Address, onRetry: (error: unknown) => void): Promise<void> {
    const bind = async (): Promise<void> => {
      const { address } = await dns.lookup(host)
      if (!this.#isClosed) await once(this.#server.listen(port, address), 'listening')
      if (this.#isClosed) await this.close()
    }
    const retry = (error: unknown): void => {
      if (this.#isClosed) return
      onRetry(error)
      this.#retryTimer = setTimeout(() => bind().catch(retry), listenRetryMs)
    }
    await bind().catch((error) => {
      if (error.syscall !== 'getaddrinfo') throw error
      retry(error)
    })
  }

  /** Replaces the credentials, and closes the connections whose handshake could still complete with the old ones. */
  setTls(tls: TlsIdentity): void {
    assert(this.#server instanceof TlsServer, 'the listener must have been created with TLS')
    this.#server.setSecureContext({ ...tls, minVersion: 'TLSv1.3' })
    for (const socket of this.#unauthenticated.keys()) this.#evict(socket)
  }

  /** Marks a connection as authenticated and cancels its handshake timer. */
  admit({ remoteAddress, remotePort }: Socket): void {
    // Match by remote endpoint, because a TLS socket is a different object from the accepted TCP socket.
    for (const socket of this.#unauthenticated.keys())
      if (socket.remotePort === remotePort && socket.remoteAddress === remoteAddress)
        this.#cancelTimeout(socket)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    clearTimeout(this.#retryTimer)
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
