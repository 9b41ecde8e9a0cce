// Starts three member processes and serves a status page. Usage: node start.ts
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { createReadStream, existsSync } from 'node:fs'
import { createServer, request as send } from 'node:http'
import { join } from 'node:path'
import { refuseForeignRequest } from './same-origin.ts'

if (!existsSync(new URL('dist/engines/etcd-raft.wasm', import.meta.resolve('holdfast/package.json')))) {
  process.stderr.write('This example needs the Raft engine. Install Go 1.21 or later and try again.\n')
  process.exit(1)
}

const port = Number(process.env.PORT ?? 8080)
const here = import.meta.dirname
const ids = [1, 2, 3]
const running = new Map()

function start(id) {
  if (running.has(id)) return
  const member = fork(join(here, 'member.ts'), [String(id)])
  running.set(id, member)
  member.on('exit', () => running.delete(id))
}

/** Kills the member to simulate a crash. */
async function stop(id) {
  const member = running.get(id)
  if (member?.kill('SIGKILL')) await once(member, 'exit')
}

async function fetchStatus(id) {
  if (!running.has(id)) return { id, state: 'stopped' }
  try {
    const upstream = await fetch(`http://127.0.0.1:${port + id}/status`)
    return { id, state: 'running', ...(await upstream.json()) }
  } catch {
    return { id, state: 'starting' }
  }
}

/** Proxies a request to a member. */
function forward(request, response, id, path) {
  const { method, headers } = request
  const forwarded = send({ host: '127.0.0.1', port: port + id, path, method, headers }, (upstream) => {
    response.writeHead(upstream.statusCode, upstream.headers)
    upstream.pipe(response)
  })
  forwarded.on('error', ({ code }) => {
    // If the member crashed after accepting the connection, the write may have committed.
    const outcome = code === 'ECONNREFUSED' ? 'rejected' : 'unknown'
    response.writeHead(502, { 'content-type': 'application/json' }).end(JSON.stringify({ outcome }))
  })
  request.pipe(forwarded)
}

const files = { '/': ['page.html', 'text/html'], '/page.js': ['page.js', 'text/javascript'] }

createServer(async (request, response) => {
  if (refuseForeignRequest(request, response)) return
  const [, id, path] = /^\/members\/([123])(\/.*)$/.exec(request.url) ?? []
  if (request.url in files) {
    const [name, type] = files[request.url]
    response.writeHead(200, { 'content-type': `${type}; charset=utf-8`, 'x-frame-options': 'DENY' })
    createReadStream(join(here, name)).pipe(response)
  } else if (request.url === '/members') {
    response.end(JSON.stringify(await Promise.all(ids.map(fetchStatus))))
  } else if (request.method === 'POST' && (path === '/start' || path === '/stop')) {
    if (path === '/start') start(Number(id))
    else await stop(Number(id))
    response.end()
  } else if (path !== undefined) forward(request, response, Number(id), path)
  else response.writeHead(404).end()
}).listen(port, '127.0.0.1', () => process.stdout.write(`Open http://localhost:${port}\n`))

for (const id of ids) start(id)
