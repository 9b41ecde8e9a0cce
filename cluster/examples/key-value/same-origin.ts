import type { IncomingMessage, ServerResponse } from 'node:http'

/**
 * Answers 403 to a request that another web page has made, and returns whether it did.
 *
 * Listening on the loopback interface is not enough, because any page that is open in the browser can send
 * requests there. `Origin` reveals such a page, and `Host` reveals a foreign name that resolves to 127.0.0.1.
 */
export function refuseForeignRequest(request: IncomingMessage, response: ServerResponse): boolean {
  const { host = '', origin } = request.headers
  const isLocalName = /^(localhost|127\.0\.0\.1)(:\d+)?$/.test(host)
  if (isLocalName && (origin === undefined || origin === `http://${host}`)) return false
  const error = 'Requests from other origins are refused. Open the page at http://localhost'
  response.writeHead(403, { 'content-type': 'application/json' }).end(JSON.stringify({ error }))
  return true
}
