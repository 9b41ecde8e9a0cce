import { type IncomingHttpHeaders, type OutgoingHttpHeaders, request } from 'node:http'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { describe, expect, onTestFinished, test } from 'vitest'
import {
  type FailpointServer,
  type FailpointServerOptions,
  serveFailpoints,
} from '../../failpoints/http/index.ts'
import { FailpointRegistry } from '../../failpoints/index.ts'

const token = 'a-token-of-tests-0123456789'

interface Reply {
  readonly status: number | undefined
  readonly headers: IncomingHttpHeaders
  readonly body: string
}

interface RequestOptions {
  readonly method?: string
  readonly headers?: OutgoingHttpHeaders
  readonly body?: string
}

async function serve(options: Partial<FailpointServerOptions> = {}) {
  const registry = new FailpointRegistry({ seed: 0 })
  const server = await serveFailpoints({ registry, port: 0, ...options })
  onTestFinished(() => server.close())
  const send = (path: string, init: RequestOptions = {}): Promise<Reply> => sendRequest(server, path, init)
  return { registry, server, send }
}

function sendRequest(
  server: FailpointServer,
  path: string,
  { method = 'GET', headers = {}, body }: RequestOptions,
): Promise<Reply> {
  return new Promise((resolve, reject) => {
    const outgoing = request(`${server.url}${path}`, { method, headers, agent: false }, (response) => {
      text(response).then(
        (content) => resolve({ status: response.statusCode, headers: response.headers, body: content }),
        reject,
      )
    })
    outgoing.on('error', reject)
    outgoing.end(body)
  })
}

describe('GET /', () => {
  test('lists each site and its actions on one line', async () => {
    const { registry, send } = await serve()
    registry.arm('log.flush', '2*off->return(EIO)')
    expect(await send('/')).toMatchObject({
      status: 200,
      body: expect.stringContaining('\nlog.defer=\nlog.flush=2*off->return(EIO)\n'),
    })
  })

  test('returns descriptions and hit counts if the client accepts JSON', async () => {
    const { registry, send } = await serve()
    registry.arm('log.flush', 'off')
    registry.hit('log.flush')
    const { body, headers } = await send('/', { headers: { Accept: 'application/json' } })
    expect(headers['content-type']).toBe('application/json')
    expect(JSON.parse(body)).toHaveLength(new FailpointRegistry().sites().length)
    expect(JSON.parse(body)).toContainEqual(
      expect.objectContaining({ name: 'log.flush', description: expect.any(String), hits: 1, armed: 'off' }),
    )
  })
})

describe('/SITE', () => {
  test('GET held waits for a paused operation, and POST release lets it continue', async () => {
    const { registry, send } = await serve()
    await send('/log.journal.write', { method: 'PUT', body: 'pause' })
    const held = send('/log.journal.write/held')
    expect((await send('/log.journal.write/release', { method: 'POST' })).body).toBe('0\n')
    const hold = registry.hitAsync('log.journal.write')
    expect((await held).status).toBe(204)
    expect((await send('/log.journal.write/release')).status).toBe(405)
    expect((await send('/log.journal.write/release', { method: 'POST' })).body).toBe('1\n')
    await hold
  })

  test('returns 400 for holding a synchronous site', async () => {
    const { send } = await serve()
    expect((await send('/log.flush', { method: 'PUT', body: 'pause' })).status).toBe(400)
    expect((await send('/log.flush/held')).status).toBe(400)
  })

  test('PUT arms the site, GET shows its actions and DELETE disarms it', async () => {
    const { registry, send } = await serve()
    expect(await send('/log.flush', { method: 'PUT', body: '1*return(EIO)\n' })).toMatchObject({
      status: 204,
      body: '',
    })
    expect(registry.hit('log.flush')).toEqual({ value: 'EIO' })
    expect((await send('/log.flush')).body).toBe('1*return(EIO)\n')
    expect((await send('/log.flush/count')).body).toBe('1\n')
    expect((await send('/log.flush', { method: 'DELETE' })).status).toBe(204)
    expect((await send('/log.flush')).body).toBe('\n')
    expect(registry.armedCount).toBe(0)
  })

  test("controls a program's own site before its first hit", async () => {
    const { registry, send } = await serve()
    expect((await send('/vote.reply/count')).body).toBe('0\n')
    expect((await send('/')).body).not.toContain('vote.reply')
    await send('/vote.reply', { method: 'PUT', body: 'return(x)' })
    expect((await send('/')).body).toContain('vote.reply=return(x)')
    expect(registry.hit('vote.reply')).toEqual({ value: 'x' })
  })

  test('PUT returns 400 with the parse error for malformed actions', async () => {
    const { registry, send } = await serve()
    const { status, body } = await send('/log.flush', { method: 'PUT', body: 'crsh' })
    expect(status).toBe(400)
    expect(body).toContain('column 1: "crsh" is not an action: did you mean "crash"?')
    expect(registry.armedCount).toBe(0)
  })

  test.each(['GET', 'PUT', 'DELETE'])(
    '%s returns 404 with a suggestion for a misspelled site',
    async (method) => {
      const { send } = await serve()
      const { status, body } = await send(
        '/log.flsh',
        method === 'PUT' ? { method, body: 'off' } : { method },
      )
      expect({ status, body }).toEqual({
        status: 404,
        body: expect.stringContaining('did you mean "log.flush"?'),
      })
    },
  )

  test('returns 405 with an Allow header for other methods', async () => {
    const { send } = await serve()
    expect(await send('/log.flush', { method: 'POST' })).toMatchObject({
      status: 405,
      headers: { allow: 'GET, PUT, DELETE' },
    })
    expect((await send('/', { method: 'DELETE' })).headers.allow).toBe('GET')
  })

  test.each(['/log.flush/hits', '/log.flush/count/x', '/%zz'])(
    'returns 400 for the invalid path %s',
    async (path) => {
      const { send } = await serve()
      expect((await send(path)).status).toBe(400)
    },
  )

  test('returns 413 for a body over 64 KiB and arms nothing', async () => {
    const { registry, send } = await serve()
    const reply = send('/log.flush', { method: 'PUT', body: ' '.repeat(64 * 1024 + 1) })
    // The server may close the connection before the client finishes sending.
    const status = await reply.then(
      (response) => response.status,
      (error: NodeJS.ErrnoException) => error.code,
    )
    expect([413, 'ECONNRESET', 'EPIPE']).toContain(status)
    expect(registry.armedCount).toBe(0)
    expect((await send('/log.flush', { method: 'PUT', body: `off${' '.repeat(60_000)}` })).status).toBe(204)
  })
})

describe('a server without a token', () => {
  test.each(['0.0.0.0', '::', '192.0.2.1', 'example.org', '128.0.0.1', ''])(
    'refuses to bind to %j',
    async (host) => {
      const registry = new FailpointRegistry()
      await expect(serveFailpoints({ registry, port: 0, host })).rejects.toThrow(
        expect.objectContaining({ code: 'FAILPOINT_SERVER' }),
      )
      await expect(serveFailpoints({ registry, port: 0, host })).rejects.toThrow('without a token')
    },
  )

  test('rejects requests from web pages', async () => {
    const { registry, send } = await serve()
    const put = { method: 'PUT', body: 'crash' }
    expect((await send('/log.flush', { ...put, headers: { Origin: 'https://example.org' } })).status).toBe(
      403,
    )
    expect((await send('/log.flush', { ...put, headers: { Host: 'example.org' } })).status).toBe(403)
    expect(registry.armedCount).toBe(0)
  })

  test.each(['localhost:80', '127.0.0.1', '[::1]:9'])('accepts the Host header %s', async (host) => {
    const { send } = await serve()
    expect((await send('/', { headers: { Host: host } })).status).toBe(200)
  })
})

describe('a server with a token', () => {
  test.each([
    ['a missing token', undefined],
    ['a wrong token', 'Bearer another-token-of-tests'],
    ['a truncated token', `Bearer ${token.slice(0, -1)}`],
    ['a token with an extra character', `Bearer ${token}x`],
    ['another scheme', `Basic ${token}`],
  ])('rejects %s', async (_, authorization) => {
    const { registry, send } = await serve({ token })
    const headers = authorization === undefined ? {} : { Authorization: authorization }
    const reply = await send('/log.flush', { method: 'PUT', body: 'off', headers })
    expect(reply).toMatchObject({ status: 401, headers: { 'www-authenticate': 'Bearer' } })
    expect(registry.armedCount).toBe(0)
  })

  test('accepts the correct token', async () => {
    const { send } = await serve({ token })
    expect((await send('/', { headers: { Authorization: `Bearer ${token}` } })).status).toBe(200)
  })

  test('can bind to a non-loopback address', async () => {
    const { server } = await serve({ token, host: '0.0.0.0' })
    expect(server.url).toBe(`http://0.0.0.0:${server.port}`)
  })

  test.each(['short', 'white space in a long token', ''])('rejects the token option %j', async (bad) => {
    await expect(serve({ token: bad })).rejects.toThrow(expect.objectContaining({ code: 'FAILPOINT_SERVER' }))
  })
})

describe('the server', () => {
  test.each([-1, 65_536, 1.5, Number.NaN])('rejects port %d', async (port) => {
    await expect(serve({ port })).rejects.toThrow('expected an integer from 0 to 65535')
  })

  test('fails with EADDRINUSE if the port is in use', async () => {
    const { server } = await serve()
    await expect(serve({ port: server.port })).rejects.toThrow(
      expect.objectContaining({ code: 'EADDRINUSE' }),
    )
  })

  test('close() ends open connections and is idempotent', async () => {
    const { server } = await serve()
    const socket = connect(server.port, '127.0.0.1')
    await new Promise((resolve) => socket.once('connect', resolve))
    const ended = new Promise((resolve) => socket.once('close', resolve))
    socket.on('error', () => undefined)
    await Promise.all([server.close(), server.close()])
    await ended
    await expect(sendRequest(server, '/', {})).rejects.toThrow(
      expect.objectContaining({ code: 'ECONNREFUSED' }),
    )
  })
})
