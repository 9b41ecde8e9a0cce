// Starts three member processes and serves a status page. Usage: node start.ts
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { createReadStream, existsSync } from 'node:fs'
import { createServer, type IncomingMessage, type ServerResponse, request as send } from 'node:http'
import { join } from 'node:path'
import { refuseForeignRequest } from './same-origin.ts'

if (
  !existsSync(new URL('dist/engines/etcd-raft.wasm', import.meta.resolve('holdfast-cluster/package.json')))
) {
  process.stderr.write('This example needs the Raft engine. Install Go 1.27 or later and try again.\n')
  process.exit(1)
}

const port = Number(process.env['PORT'] ?? 8080)
const here = import.meta.dirname
const ids = [1, 2, 3]
const running = new Map<number, ChildProcess>()

function start(id: number) {
  if (running.has(id)) return
  const member = fork(join(here, 'member.ts'), [String(id)])
  running.set(id, member)
  member.on('exit', () => running.delete(id))
}

/** Kills the member to simulate a crash. */
async function stop(id: number) {
  const member = running.get(id)
  if (member?.kill('SIGKILL')) await once(member, 'exit')
}

async function fetchStatus(id: number) {
  if (!running.has(id)) return { id, state: 'stopped' }
  try {
    const upstream = await fetch(`http://127.0.0.1:${port + id}/status`)
    return { id, state: 'running', ...((await upstream.json()) as object) }
  } catch {
    return { id, state: 'starting' }
  }
}

/** Proxies a request to a member. */
function forward(request: IncomingMessage, response: ServerResponse, id: number, path: string) {
  const { method, headers } = request
  const forwarded = send({ host: '127.0.0.1', port: port + id, path, method, headers }, (upstream) => {
    response.writeHead(upstream.statusCode ?? 502, upstream.headers)
    upstream.pipe(response)
  })
  forwarded.on('error', ({ code }: NodeJS.ErrnoException) => {
    // If the member crashed after accepting the connection, the write may have committed.
    const outcome = code === 'ECONNREFUSED' ? 'rejected' : 'unknown'
    response.writeHead(502, { 'content-type': 'application/json' }).end(JSON.stringify({ outcome }))
  })
  request.pipe(forwarded)
}

const files: Record<string, [name: string, type: string]> = {
  '/': ['page.html', 'text/html'],
  '/page.js': ['page.js', 'text/javascript'],
}

createServer(async (request, response) => {
  if (refuseForeignRequest(request, response)) return
  const { url = '/' } = request
  const [, id, path] = /^\/members\/([123])(\/.*)$/.exec(url) ?? []
  if (files[url]) {
    const [name, type] = files[url]
    response.writeHead(200, { 'content-type': `${type}; charset=utf-8`, 'x-frame-options': 'DENY' })
    createReadStream(join(here, name)).pipe(response)
  } else if (url === '/members') {
    response.end(JSON.stringify(await Promise.all(ids.map(fetchStatus))))
  } else if (request.method === 'POST' && (path === '/start' || path === '/stop')) {
    if (path === '/start') start(Number(id))
    else await stop(Number(id))
    response.end()
  } else if (path !== undefined) forward(request, response, Number(id), path)
  else response.writeHead(404).end()
}).listen(port, '127.0.0.1', () => process.stdout.write(`Open http://localhost:${port}\n`))

for (const id of ids) start(id)
