// One member of a replicated key-value store with an HTTP API. start.ts launches three of them. To run one
// by hand: node member.ts 1
import { createServer, type IncomingMessage } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { InvalidArgumentError } from 'holdfast'
import {
  NotCommittedError,
  OutcomeUnknownError,
  openKeyValue,
  ResultLostError,
  tcpTransport,
} from 'holdfast-cluster'
import { refuseForeignRequest } from './same-origin.ts'

type Reply = [status: number, body: object]

const id = Number(process.argv[2])
const port = Number(process.env['PORT'] ?? 8080)

const kv = await openKeyValue({
  directory: join(import.meta.dirname, `data/node-${id}`),
  id,
  members: { 1: `127.0.0.1:${port + 11}`, 2: `127.0.0.1:${port + 12}`, 3: `127.0.0.1:${port + 13}` },
  // For a demonstration only: any local user can join. In production, pass `tls`.
  transport: tcpTransport({ insecure: true }),
  // A member that has lost its store still cannot rejoin with an empty one.
  create: 'if-cluster-is-new',
  // Members may use different backends.
  backend: id === 3 ? 'lmdb' : 'file',
  timeoutMs: 3000,
  // Exit on a failure that needs an operator, such as corruption. The member outlives a full disk.
  onFailed(error) {
    process.stderr.write(`${error}\n`)
    process.exit(1)
  },
})

/** Writes a value. Of all writes with the same `id`, only the first is applied, so a retry is safe. */
async function write(key: string, value: string, query: Record<string, string>): Promise<Reply> {
  const { id: idempotencyKey, ttl } = query
  try {
    await kv.put(key, value, { idempotencyKey, ttlMs: ttl ? Math.round(Number(ttl) * 1000) : undefined })
  } catch (error) {
    if (error instanceof InvalidArgumentError) return [400, { outcome: 'rejected', error: error.message }]
    if (error instanceof NotCommittedError) return [503, { outcome: 'rejected' }]
    if (error instanceof OutcomeUnknownError) return [504, { outcome: 'unknown' }]
    // ResultLostError means that an earlier attempt was applied. Without a quota, a put then succeeded.
    if (!(error instanceof ResultLostError)) throw error
  }
  return [200, { outcome: 'written' }]
}

async function handle(request: IncomingMessage): Promise<Reply> {
  const { pathname, searchParams } = new URL(request.url ?? '/', 'http://localhost')
  if (pathname === '/status') {
    const { role, leader, term, applied } = kv.member.status
    // A local read shows this member's own copy, even without a quorum.
    const values = kv.store
      .scan({ limit: 100 })
      .items.map(([key, { value, expireAt }]) => [
        Buffer.from(key).toString(),
        { value: Buffer.from(value).toString(), expireAt },
      ])
    return [200, { role, leader, term, applied, values }]
  }
  const key = decodeURIComponent(/^\/keys\/(.+)$/.exec(pathname)?.[1] ?? '')
  if (key === '') return [404, { error: 'Unknown path: expected /status or /keys/KEY' }]
  if (request.method === 'PUT') return await write(key, await text(request), Object.fromEntries(searchParams))
  // The read is linearizable, so no member returns a stale value.
  const value = (await kv.get(key))?.value.toString()
  return value === undefined ? [404, { error: `Key not found: ${key}` }] : [200, { value }]
}

createServer(async (request, response) => {
  if (refuseForeignRequest(request, response)) return
  const [status, body] = await handle(request).catch((error: Error): Reply => [500, { error: error.message }])
  response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body))
}).listen(port + id, '127.0.0.1')

// Exit together with start.ts.
process.on('disconnect', () => process.exit())
