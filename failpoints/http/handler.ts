/** Request routing for the failpoint server. */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http'
import { FailpointUsageError } from '../errors.ts'
import type { FailpointRegistry, FailpointSite } from '../registry.ts'
import { checkAccess } from './access.ts'

const maxBodyBytes = 64 * 1024
const resources = ['count', 'held', 'release'] as const

export function createHandler(registry: FailpointRegistry, token: string | undefined): RequestListener {
  return (request, response) => {
    const rejection = checkAccess(request.headers, token)
    const disconnected = new AbortController()
    response.once('close', () => disconnected.abort())
    const pendingReply =
      rejection === undefined
        ? handleRequest(registry, request, disconnected.signal)
        : Promise.resolve({ ...rejection, challenge: true })
    pendingReply.then(
      (reply) => send(response, reply),
      // The client disconnected mid-request, so no error response can be sent.
      () => response.destroy(),
    )
  }
}

interface Reply {
  readonly status: number
  readonly text?: string
  readonly json?: unknown
  /** The value of the Allow header in a 405 response. */
  readonly allow?: string
  readonly challenge?: boolean
}

async function handleRequest(
  registry: FailpointRegistry,
  request: IncomingMessage,
  signal: AbortSignal,
): Promise<Reply> {
  const route = parseRoute(request.url ?? '/')
  if (route === undefined)
    return { status: 400, text: 'Invalid path: expected /, /SITE, /SITE/count, /SITE/held or /SITE/release' }
  const body = await readBody(request)
  if (body === undefined)
    return { status: 413, text: `Request body exceeds the limit of ${maxBodyBytes} bytes` }
  try {
    const { site, resource } = route
    if (resource === undefined) return respond(registry, request, { site, body })
    const status = registry.statusOf(site)
    const allow = resource === 'release' ? 'POST' : 'GET'
    if (request.method !== allow) return { status: 405, allow }
    if (resource === 'count') return { status: 200, text: String(status.hits) }
    if (resource === 'release') return { status: 200, text: String(registry.release(site)) }
    await registry.whenHeld(site, { signal })
    return { status: 204 }
  } catch (error) {
    if (error instanceof FailpointUsageError && error.code === 'FAILPOINT_UNKNOWN_SITE')
      return { status: 404, text: error.message }
    if (error instanceof FailpointUsageError) return { status: 400, text: error.message }
    throw error
  }
}

interface Route {
  /** The site name, or an empty string for all sites. */
  readonly site: string
  readonly resource: (typeof resources)[number] | undefined
}

function parseRoute(url: string): Route | undefined {
  const [path = ''] = url.split('?')
  const [, site = '', last, ...rest] = path.split('/')
  const resource = resources.find((name) => name === last)
  if (rest.length > 0 || resource !== last) return undefined
  try {
    return { site: decodeURIComponent(site), resource }
  } catch {
    return undefined
  }
}

function respond(
  registry: FailpointRegistry,
  { method, headers }: IncomingMessage,
  { site, body }: { readonly site: string; readonly body: string },
): Reply {
  const wantsJson = headers.accept?.includes('application/json') ?? false
  if (site === '') {
    if (method !== 'GET') return { status: 405, allow: 'GET' }
    const sites = registry.sites()
    return wantsJson
      ? { status: 200, json: sites }
      : { status: 200, text: sites.map(formatSetting).join('\n') }
  }
  const status = registry.statusOf(site)
  switch (method) {
    case 'GET':
      return wantsJson ? { status: 200, json: status } : { status: 200, text: status.armed ?? '' }
    case 'PUT':
      registry.arm(site, body.trim())
      return { status: 204 }
    case 'DELETE':
      registry.disarm(site)
      return { status: 204 }
    default:
      return { status: 405, allow: 'GET, PUT, DELETE' }
  }
}

function formatSetting({ name, armed = '' }: FailpointSite): string {
  return `${name}=${armed}`
}

/** Reads the request body. Returns `undefined` if it exceeds the size limit. */
async function readBody(request: IncomingMessage): Promise<string | undefined> {
  const chunks: Buffer[] = []
  let bytes = 0
  for await (const chunk of request as AsyncIterable<Buffer>) {
    bytes += chunk.length
    if (bytes > maxBodyBytes) return undefined
    chunks.push(chunk)
  }
  return Buffer.concat(chunks).toString('utf8')
}

function send(response: ServerResponse, { status, text, json, allow, challenge }: Reply): void {
  const body = json === undefined ? (text ?? '') : JSON.stringify(json)
  const type = json === undefined ? 'text/plain; charset=utf-8' : 'application/json'
  response.writeHead(status, {
    ...(status !== 204 && { 'Content-Type': type }),
    'X-Content-Type-Options': 'nosniff',
    'Cache-Control': 'no-store',
    ...(allow !== undefined && { Allow: allow }),
    ...(challenge === true && status === 401 && { 'WWW-Authenticate': 'Bearer' }),
    // Close the connection, because the body of a rejected request may be unread.
    ...(status >= 400 && { Connection: 'close' }),
  })
  response.end(status === 204 ? undefined : `${body}\n`)
}
