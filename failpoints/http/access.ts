/** Access control for the failpoint server. */
import { createHash, timingSafeEqual } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import { isIP } from 'node:net'

/** Checks whether `host` is `localhost` or a loopback address. */
export function isLoopback(host: string): boolean {
  const name = host.toLowerCase().replace(/^\[(.*)\]$/, '$1')
  if (isIP(name) === 4) return name.startsWith('127.')
  return name === 'localhost' || name === '::1'
}

/**
 * Returns an error response if the request is not allowed, and otherwise `undefined`.
 *
 * If a token is configured, the request must carry it. Otherwise the request must have a loopback Host header
 * and no Origin header, which blocks cross-origin requests and DNS rebinding from web pages.
 */
export function checkAccess(
  headers: IncomingHttpHeaders,
  token: string | undefined,
): { readonly status: 401 | 403; readonly text: string } | undefined {
  if (token !== undefined) {
    const isAuthorized = hasToken(headers.authorization, token)
    return isAuthorized
      ? undefined
      : { status: 401, text: 'Missing or invalid token: expected "Authorization: Bearer TOKEN"' }
  }
  const { host = '', origin } = headers
  if (origin === undefined && isLoopback(host.replace(/:\d+$/, ''))) return undefined
  return {
    status: 403,
    text: 'Without a token, requests must have a loopback Host header and no Origin header',
  }
}

/** Compares digests in constant time, so that timing reveals neither the token's content nor its length. */
function hasToken(authorization: string | undefined, token: string): boolean {
  const [, presented = ''] = /^Bearer +(\S+)$/i.exec(authorization ?? '') ?? []
  return timingSafeEqual(digest(presented), digest(token))
}

function digest(text: string): Buffer {
  return createHash('sha256').update(text).digest()
}
