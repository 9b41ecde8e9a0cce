// One member of a replicated key-value store with an HTTP API. start.mjs launches three of them. To run one
// by hand: node member.mjs 1
import { createServer } from 'node:http'
import { join } from 'node:path'
import { json, text } from 'node:stream/consumers'
import { NotCommittedError, OutcomeUnknownError, openMember, ResultLostError } from 'holdfast/cluster'

const id = Number(process.argv[2])
const port = Number(process.env.PORT ?? 8080)
const values = new Map()

const member = await openMember({
  directory: join(import.meta.dirname, `data/node-${id}`),
  id,
  members: { 1: `127.0.0.1:${port + 11}`, 2: `127.0.0.1:${port + 12}`, 3: `127.0.0.1:${port + 13}` },
  machine: {
    apply({ key, value }) {
      values.set(key, value)
    },
    save: () => [Buffer.from(JSON.stringify([...values]))],
    async load(data) {
      values.clear()
      for (const [key, value] of await json(data)) values.set(key, value)
    },
  },
  timeoutMs: 3000,
  // Exit on a fatal error, such as a full disk, so that the process can be restarted.
  onFailed(error) {
    process.stderr.write(`${error}\n`)
    process.exit(1)
  },
})

/** Writes a value. To retry a write with an unknown outcome without applying it twice, pass `retryId`. */
async function write(key, value, retryId) {
  try {
    await member.propose({ key, value }, { id: retryId })
  } catch (error) {
    if (error instanceof NotCommittedError) return [503, { outcome: 'rejected' }]
    if (error instanceof OutcomeUnknownError) return [504, { outcome: 'unknown', id: error.id }]
    // ResultLostError means that an earlier attempt succeeded.
    if (!(error instanceof ResultLostError)) throw error
  }
  return [200, { outcome: 'written' }]
}

async function handle(request) {
  const { pathname, searchParams } = new URL(request.url, 'http://localhost')
  if (pathname === '/status') {
    const { role, leader, term, applied } = member.status
    return [200, { role, leader, term, applied, values: [...values] }]
  }
  const key = decodeURIComponent(/^\/keys\/(.+)$/.exec(pathname)?.[1] ?? '')
  if (key === '') return [404, { error: 'Unknown path: expected /status or /keys/KEY' }]
  if (request.method === 'PUT')
    return await write(key, await text(request), searchParams.get('id') ?? undefined)
  // The read is linearizable, so no member returns a stale value.
  const value = await member.read(() => values.get(key))
  return value === undefined ? [404, { error: `Key not found: ${key}` }] : [200, { value }]
}

createServer(async (request, response) => {
  const [status, body] = await handle(request).catch((error) => [500, { error: error.message }])
  response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body))
}).listen(port + id, '127.0.0.1')

// Exit together with start.mjs.
process.on('disconnect', () => process.exit())
