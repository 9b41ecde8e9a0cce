/**
 * An HTTP server that lists, arms and disarms failpoints. Any client can kill the process through it, so it
 * binds only to loopback addresses unless a token is configured.
 */
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { checkOptionNames, FailpointUsageError } from '../errors.ts'
import type { FailpointRegistry } from '../registry.ts'
import { isLoopback } from './access.ts'
import { createHandler } from './handler.ts'

/** Options of {@link serveFailpoints}. */
export interface FailpointServerOptions {
  readonly registry: FailpointRegistry
  /** The TCP port, from 0 to 65,535. Use 0 to pick a free port. */
  readonly port: number
  /** The host name or address to bind to. Default: `127.0.0.1`. */
  readonly host?: string | undefined
  /**
   * The bearer token that every request must carry: at least 16 visible ASCII characters. Required unless
   * `host` is a loopback address. Default: none.
   */
  readonly token?: string | undefined
}

/** A running server. It does not keep the process alive. */
export interface FailpointServer {
  /** The bound port. */
  readonly port: number
  /** The base URL, without a trailing slash. */
  readonly url: string
  /** Stops listening and closes all connections. Idempotent. */
  close(): Promise<void>
  /** Releases the resource at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void>
}

const minTokenLength = 16
const requestTimeoutMs = 10_000

/**
 * Starts the server and resolves once it is listening. System errors such as EADDRINUSE propagate unchanged.
 *
 * @throws {FailpointUsageError} If an option is unknown or invalid, or a non-loopback host has no token.
 */
export async function serveFailpoints(options: FailpointServerOptions): Promise<FailpointServer> {
  checkOptionNames(options, ['registry', 'port', 'host', 'token'])
  const { registry, port, host = '127.0.0.1', token } = options
  checkOptions(port, host, token)
  const server = createServer({ requestTimeout: requestTimeoutMs }, createHandler(registry, token))
  await listen(server, port, host)
  server.unref()
  return asFailpointServer(server)
}

function checkOptions(port: number, host: string, token: string | undefined): void {
  if (!(Number.isInteger(port) && port >= 0 && port <= 65_535)) {
    throw new FailpointUsageError(
      'FAILPOINT_SERVER',
      `Invalid failpoint server port ${port}: expected an integer from 0 to 65535`,
    )
  }
  if (token !== undefined && !/^[\x21-\x7e]+$/.test(token)) {
    throw new FailpointUsageError(
      'FAILPOINT_SERVER',
      'Invalid failpoint server token: expected only visible ASCII characters',
    )
  }
  if (token !== undefined && token.length < minTokenLength) {
    throw new FailpointUsageError(
      'FAILPOINT_SERVER',
      `Invalid failpoint server token: expected at least ${minTokenLength} characters, got ${token.length}`,
    )
  }
  if (token !== undefined || isLoopback(host)) return
  throw new FailpointUsageError(
    'FAILPOINT_SERVER',
    `Cannot serve failpoints at "${host}" without a token: any client could kill this process. ` +
      'Bind to 127.0.0.1 or set a token',
  )
}

function listen(server: Server, port: number, host: string): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', reject)
    server.listen({ port, host }, () => {
      server.off('error', reject)
      resolve()
    })
  })
}

function asFailpointServer(server: Server): FailpointServer {
  const { address, port, family } = server.address() as AddressInfo
  let closed: Promise<void> | undefined
  const close = (): Promise<void> => {
    closed ??= new Promise((resolve) => {
      server.close(() => resolve())
      server.closeAllConnections()
    })
    return closed
  }
  const host = family === 'IPv6' ? `[${address}]` : address
  return { port, url: `http://${host}:${port}`, close, [Symbol.asyncDispose]: close }
}
