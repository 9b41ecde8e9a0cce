/** Runs a copy of the key-value example in a separate project. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, symlinkSync, writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { join, resolve } from 'node:path'
import { expect, onTestFinished, vi } from 'vitest'
import { freePorts } from '../../../test/support/free-ports.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { engineTest } from '../engines/engine-test.ts'

interface Member {
  readonly id: number
  readonly state: string
  readonly role?: string
  readonly values?: readonly (readonly [string, object])[]
}

const port = await freePorts(14)

async function call(method: string, path: string, body?: string) {
  const response = await fetch(`http://127.0.0.1:${port}${path}`, { method, ...(body && { body }) })
  const text = await response.text()
  return { status: response.status, body: text && JSON.parse(text) }
}

/** Uses `node:http`, because `fetch` does not send a given `Host` header. */
async function statusOf(target: number, headers: Record<string, string>): Promise<number> {
  const [response] = await once(get({ host: '127.0.0.1', port: target, path: '/none', headers }), 'response')
  return response.resume().statusCode
}

/** Polls the status of the members until `predicate` holds, then returns it. */
function waitForMembers(predicate: (members: readonly Member[]) => boolean): Promise<readonly Member[]> {
  return vi.waitFor(async () => {
    const { body } = await call('GET', '/members')
    if (!predicate(body)) throw new Error(`Unexpected member status: ${JSON.stringify(body)}`)
    return body
  }, 60_000)
}

const findLeader = (members: readonly Member[]) =>
  members.find(({ state, role }) => state === 'running' && role === 'leader')?.id

engineTest('the key-value server survives a leader crash, catches up, and expires a key', async () => {
  const directory = temporaryDirectory()
  cpSync('cluster/examples/key-value', directory, {
    recursive: true,
    filter: (path) => !path.endsWith('data'),
  })
  writeFileSync(join(directory, 'package.json'), '{ "type": "module" }')
  symlinkSync(resolve('node_modules'), join(directory, 'node_modules'))
  const env = { ...process.env, PORT: `${port}` }
  const server = spawn(process.execPath, ['start.ts'], {
    cwd: directory,
    env,
    stdio: 'ignore',
  })
  onTestFinished(() => void server.kill())

  const first = findLeader(await waitForMembers((members) => findLeader(members) !== undefined)) ?? 0
  expect(await (await fetch(`http://127.0.0.1:${port}/`)).text()).toContain('<h1>')
  expect(await call('PUT', `/members/${first}/keys/ada`, 'Lovelace')).toMatchObject({ status: 200 })

  for (const target of [port, port + first]) {
    expect(await statusOf(target, { origin: 'https://example.com' })).toBe(403)
    expect(await statusOf(target, { host: `example.com:${target}` })).toBe(403)
    expect(await statusOf(target, { origin: `http://127.0.0.1:${target}` })).toBe(404)
  }

  await call('POST', `/members/${first}/stop`)
  const left = await waitForMembers((members) => ![undefined, first].includes(findLeader(members)))
  expect(left.find(({ id }) => id === first)?.state).toBe('stopped')
  const rejected = await call('PUT', `/members/${first}/keys/ada`, 'Byron')
  expect(rejected).toStrictEqual({ status: 502, body: { outcome: 'rejected' } })
  const other = (first % 3) + 1
  expect(await call('PUT', `/members/${other}/keys/grace`, 'Hopper')).toMatchObject({ status: 200 })
  expect((await call('GET', `/members/${other}/keys/ada`)).body).toStrictEqual({ value: 'Lovelace' })

  await call('POST', `/members/${first}/start`)
  await waitForMembers((members) => members.every(({ values }) => values?.length === 2))

  const session = `/members/${first}/keys/session`
  await call('PUT', `${session}?ttl=3600&id=login`, 'first')
  await call('PUT', `${session}?ttl=3600&id=login`, 'retried')
  const [member] = await waitForMembers((members) => members.every(({ values }) => values?.length === 3))
  expect(member?.values?.[2]).toEqual(['session', { value: 'first', expireAt: expect.any(Number) }])
  expect(await call('PUT', `${session}?ttl=soon`, 'x')).toMatchObject({ status: 400 })
  expect(await call('PUT', `${session}?ttl=0.5`, 'brief')).toMatchObject({ status: 200 })
  await waitForMembers((members) => members.every(({ values }) => values?.length === 2))
  expect(await call('GET', session)).toMatchObject({ status: 404 })
})
