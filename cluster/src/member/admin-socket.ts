/**
 * The Unix socket through which the `holdfast` command reaches a running member. Only the member's user may
 * connect. Each connection carries one line of JSON in each direction.
 */
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { chmodSync, closeSync, openSync, realpathSync, rmSync } from 'node:fs'
import { connect, createServer, type Socket } from 'node:net'
import { resolve } from 'node:path'
import { HoldfastError, InvalidArgumentError } from 'holdfast'
import { messageOf } from 'holdfast/internal'
import type { MemberChange } from '../context/membership.ts'
import type { MemberStatus } from './member-status.ts'
import type { Supervisor } from './supervisor.ts'

const socketName = 'admin.sock'
const version = 1
const maxLineBytes = 64 * 1024
const maxConnections = 32
const requestTimeoutMs = 5000
/** The maximum length of a Unix socket path on macOS. Linux allows four bytes more. */
const maxPathBytes = 103

/** `status` and `snapshot` are answered locally, whereas `list` first performs a linearizable read. */
export type AdminRequest = (MemberChange | { readonly kind: 'status' | 'list' | 'snapshot' }) & {
  readonly timeoutMs: number
}

export interface AdminReply {
  readonly status: MemberStatus
  readonly error?: { readonly code: string | undefined; readonly message: string }
}

type Administered = Pick<Supervisor<never, unknown>, 'status' | 'call'>

/** Starts the server, and returns a function that stops it. The caller must hold the store's lock. */
export async function serveAdminSocket(directory: string, member: Administered): Promise<() => void> {
  const { path, release } = locateSocket(directory)
  const server = createServer((socket) => void serve(socket, member))
  server.maxConnections = maxConnections
  const stop = (): void => {
    server.close()
    release()
  }
  try {
    const isFile = process.platform !== 'win32'
    if (isFile) rmSync(path, { force: true })
    server.listen({ path, exclusive: true })
    if (isFile && server.listening) chmodSync(path, 0o600)
    await once(server, 'listening')
    server.on('error', (error) => process.emitWarning(error))
    return stop
  } catch (error) {
    stop()
    throw error
  }
}

/** @throws {Error} The system error if no member listens in `directory`, or if it does not answer in time. */
export async function askMember(directory: string, request: AdminRequest): Promise<AdminReply> {
  const { path, release } = locateSocket(directory)
  const socket = connect(path)
  try {
    socket.write(toLine(request))
    // Wait a second longer than the member does, because its own timeout error is more specific.
    return (await readLine(socket, request.timeoutMs + (request.kind === 'status' ? 0 : 1000))) as AdminReply
  } catch (error) {
    // Unlike an error of `node:fs`, that of a socket has no `path`, by which a command finds the owner.
    throw Object.assign(error as Error, { path: resolve(directory, socketName) })
  } finally {
    socket.destroy()
    release()
  }
}

async function serve(socket: Socket, member: Administered): Promise<void> {
  let error: AdminReply['error']
  try {
    await perform((await readLine(socket, requestTimeoutMs)) as AdminRequest, member)
  } catch (cause) {
    error = { code: cause instanceof HoldfastError ? cause.code : undefined, message: messageOf(cause) }
  }
  socket.end(toLine({ status: member.status, error }), () => socket.destroy())
}

async function perform(request: AdminRequest, member: Administered): Promise<void> {
  const options = { timeoutMs: request.timeoutMs }
  const change = (change: MemberChange) => member.call((run) => run.change(change, options))
  switch (request.kind) {
    case 'status':
      return
    case 'list':
      return await member.call((run) => run.read(() => undefined, options))
    case 'snapshot':
      return await member.call((run) => run.takeSnapshot(options))
    case 'add':
    case 'update':
      return await change({ kind: request.kind, id: request.id, address: request.address })
    case 'remove':
      return await change({ kind: request.kind, id: request.id })
    default:
      throw new InvalidArgumentError(
        'kind',
        "Unknown request. Use the holdfast-cluster command of the member's release",
      )
  }
}

function toLine(message: object): string {
  return `${JSON.stringify({ version, ...message })}\n`
}

async function readLine(socket: Socket, timeoutMs: number): Promise<unknown> {
  let line = ''
  // The loop rethrows errors. This listener prevents an uncaught exception after it ends.
  socket.setEncoding('utf8').on('error', () => undefined)
  socket.setTimeout(timeoutMs, () => socket.destroy(new Error(`no response within ${timeoutMs} ms`)))
  for await (const chunk of socket.iterator({ destroyOnReturn: false })) {
    line += chunk
    if (line.endsWith('\n') || line.length > maxLineBytes) break
  }
  socket.setTimeout(0)
  if (!line.endsWith('\n')) throw new Error('the connection ended without a complete message')
  const message = JSON.parse(line)
  if (message?.version === version) return message
  throw new Error(
    `expected message version ${version}. Use the holdfast-cluster command of the member's release`,
  )
}

function locateSocket(directory: string): { readonly path: string; release(): void } {
  if (process.platform === 'win32') {
    const digest = createHash('sha256').update(realpathSync.native(directory)).digest('hex')
    return { path: `\\\\.\\pipe\\holdfast-${digest}`, release: () => undefined }
  }
  const path = resolve(directory, socketName)
  if (Buffer.byteLength(path) <= maxPathBytes) return { path, release: () => undefined }
  if (process.platform !== 'linux') throw new Error(`the path ${path} exceeds ${maxPathBytes} bytes`)
  // A longer path would be truncated silently, so reach the directory through a descriptor.
  const descriptor = openSync(directory, 'r')
  return { path: `/proc/self/fd/${descriptor}/${socketName}`, release: () => closeSync(descriptor) }
}
