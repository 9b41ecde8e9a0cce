import dns from 'node:dns/promises'
import { once } from 'node:events'
import { connect } from 'node:net'
import { setImmediate } from 'node:timers/promises'
import { type ConnectionOptions, connect as connectTls } from 'node:tls'
import { expect, onTestFinished, test, vi } from 'vitest'
import { eventually } from '../../../test/support/eventually.ts'
import { freeAddress } from '../../../test/support/free-ports.ts'
import { parseAddress } from '../../src/tcp/address.ts'
import { readFrames } from '../../src/tcp/frames.ts'
import { encodeHandshake, maxHandshakeBytes, parseReply, readReply } from '../../src/tcp/handshake.ts'
import { type TlsIdentity, tcpTransport } from '../../src/tcp/index.ts'
import { Authority } from './certificates.ts'
import {
  expectToReach,
  peersOf,
  recordedWarnings,
  startMember,
  type TestMemberOptions,
} from './transports.ts'

async function addresses(count: number): Promise<Map<number, string>> {
  const members = new Map<number, string>()
  for (let id = 1; id <= count; id++) members.set(id, await freeAddress())
  return members
}

test.for(['plain TCP', 'TLS'])(
  'delivers messages in order and connects both ways over %s',
  async (protocol) => {
    const tls = protocol === 'TLS' ? { tls: new Authority().identity('127.0.0.1') } : {}
    const members = await addresses(2)
    const member1 = await startMember({ id: 1, members, ...tls })
    const member2 = await startMember({ id: 2, members, ...tls })
    await expectToReach(member1, member2, 2)
    await expectToReach(member2, member1, 1)
    member2.received.length = 0
    const texts = Array.from({ length: 1000 }, (_, at) => `${at}`)
    for (const text of texts) member1.transport.send([2], [Buffer.from(text)])
    await eventually(() => expect(member2.received).toContain('1: 999'))
    expect(member2.received.filter((text) => text !== '1: hello')).toEqual(texts.map((text) => `1: ${text}`))
  },
)

test('reconnects to a restarted member', async () => {
  recordedWarnings()
  const members = await addresses(2)
  const member1 = await startMember({ id: 1, members })
  const before = await startMember({ id: 2, members })
  await expectToReach(member1, before, 2)
  await before.transport.close()
  const after = await startMember({ id: 2, members })
  await expectToReach(member1, after, 2)
  await expectToReach(after, member1, 1)
  expect(member1.links.join()).toMatch(/2 up.*2 down.*2 up$/)
})

interface Fixture {
  readonly members: ReadonlyMap<number, string>
  readonly authority: Authority
  /** Valid credentials, shared by all members in the test. */
  readonly tls: TlsIdentity
}

/** Peers that member 1 must reject, with the warning expected on each side. */
const rejections: Record<
  string,
  {
    readonly options: (fixture: Fixture) => Partial<TestMemberOptions>
    readonly serverWarning: string
    readonly clientWarning?: string
  }
> = {
  'a member of another cluster': {
    options: () => ({ cluster: 'other' }),
    serverWarning: 'cluster name mismatch: expected "test", got "other"',
  },
  'a connection intended for another member': {
    options: ({ members }) => ({ members: new Map([[3, members.get(1) ?? '']]) }),
    serverWarning: 'a connection for member 3 reached member 1',
  },
  'a certificate for another host': {
    options: ({ authority }) => ({ tls: authority.identity('127.0.0.9') }),
    serverWarning: 'invalid certificate for member 2 at 127.0.0.1',
  },
  'a certificate from another CA': {
    options: ({ tls }) => ({ tls: { ...new Authority().identity('127.0.0.1'), ca: tls.ca } }),
    serverWarning: "not trusted by the cluster's CA",
  },
  'a member that trusts another CA': {
    options: ({ tls }) => ({ tls: { ...tls, ca: new Authority().identity('127.0.0.1').ca } }),
    serverWarning: 'TLS handshake failed',
    clientWarning: 'self-signed certificate in certificate chain',
  },
}

test.each(Object.entries(rejections))('rejects %s and warns on both sides', async (_, rejection) => {
  const { options, serverWarning, clientWarning = serverWarning } = rejection
  const warnings = recordedWarnings()
  const members = await addresses(3)
  const address = members.get(2) ?? ''
  const authority = new Authority()
  const tls = authority.identity('127.0.0.1')
  await startMember({ id: 1, members, tls })
  const other = await startMember({ id: 2, members, address, tls, ...options({ members, authority, tls }) })
  await eventually(() => {
    expect(
      warnings.find((text) => !text.startsWith('No connection to') && text.includes(serverWarning)),
    ).toBeDefined()
    expect(
      warnings.find((text) => text.startsWith('No connection to') && text.includes(clientWarning)),
    ).toBeDefined()
  })
  expect(other.received).toEqual([])
})

test('does not blame a certificate for a connection that breaks during the handshake', async () => {
  const warnings = recordedWarnings()
  const members = await addresses(1)
  await startMember({ id: 1, members, tls: new Authority().identity('127.0.0.1') })
  const socket = connect(parseAddress(members.get(1) ?? ''))
  await once(socket, 'connect')
  socket.destroy()
  await eventually(() => expect(warnings.join()).toContain('TLS handshake failed'))
  expect(warnings.join()).not.toContain('certificate')
})

test('rejects a second process with the same member id and stays connected to the first', async () => {
  const warnings = recordedWarnings()
  const members = await addresses(2)
  const member1 = await startMember({ id: 1, members })
  const member2 = await startMember({ id: 2, members })
  await expectToReach(member1, member2, 2)
  await expectToReach(member2, member1, 1)
  const second = await startMember({ id: 2, members, address: await freeAddress() })
  await eventually(() => expect(warnings.join()).toContain('Check for a duplicate member id'))
  await expectToReach(member1, member2, 2)
  second.transport.send([1], [Buffer.from('my vote')])
  await expectToReach(member2, member1, 1)
  expect(member1.received).not.toContain('2: my vote')
  expect(second.received).toEqual([])
})

test('reports where a peer claims to be, and dials it there only when told to', async () => {
  recordedWarnings()
  const members = await addresses(2)
  const address = await freeAddress()
  const member1 = await startMember({ id: 1, members })
  const moved = await startMember({ id: 2, members, address })
  await expectToReach(member1, moved, 2)
  expect(member1.greetings[0]).toBe(`2 at ${address}`)
  moved.transport.send([1], [Buffer.from('too early')])
  member1.transport.setPeers(peersOf(1, new Map([[2, address]])))
  await expectToReach(moved, member1, 1)
  expect(member1.received).not.toContain('2: too early')
})

/** Sends a hello from member 2 over TLS. Returns the reply, and a ticket with which to resume the session. */
async function greet(to: string, address: string, options: ConnectionOptions) {
  const socket = connectTls({ ...parseAddress(to), ...options })
  onTestFinished(() => void socket.destroy())
  const ticket = new Promise<Buffer>((resolve) => socket.once('session', resolve))
  const hello = { cluster: 'test', from: 2, to: 1, address, processId: 'p', snapshotBytes: undefined }
  await once(socket, 'secureConnect')
  const isResumed = socket.isSessionReused()
  socket.write(encodeHandshake(hello))
  const frames = readFrames(socket, { maxPayloadBytes: maxHandshakeBytes })
  return { reply: await readReply(frames).then(() => 'accepted', String), isResumed, ticket }
}

test('a resumed session without a certificate fails the CA check', async () => {
  recordedWarnings()
  const members = await addresses(2)
  const [address1 = '', address2 = ''] = members.values()
  const tls = new Authority().identity('127.0.0.1')
  const member1 = await startMember({ id: 1, members, tls })
  const first = await greet(address1, address2, { ca: tls.ca })
  const second = await greet(address1, address2, { ca: tls.ca, session: await first.ticket })
  expect(second.isResumed).toBe(true)
  for (const { reply } of [first, second]) expect(reply).toContain("not trusted by the cluster's CA")
  expect(member1.greetings).toEqual([])
})

test('a certificate for the claimed host does not pass for the host that is dialed', async () => {
  recordedWarnings()
  const members = await addresses(2)
  const authority = new Authority()
  await startMember({ id: 1, members, tls: authority.identity('127.0.0.1') })
  const { reply } = await greet(members.get(1) ?? '', '127.0.0.9:1', authority.identity('127.0.0.9'))
  expect(reply).toContain(`invalid certificate for member 2 at ${members.get(2)}`)
})

test('binds the listen address once its name resolves', async () => {
  const warnings = recordedWarnings()
  const lookup = vi.spyOn(dns, 'lookup')
  onTestFinished(() => lookup.mockRestore())
  lookup.mockRejectedValueOnce(Object.assign(new Error('ENOTFOUND'), { syscall: 'getaddrinfo' }))
  lookup.mockResolvedValue({ address: '127.0.0.1', family: 4 })
  const members = await addresses(2)
  const member1 = await startMember({ id: 1, members, listen: `pod-0:${members.get(1)?.split(':')[1]}` })
  await expectToReach(member1, await startMember({ id: 2, members }), 2)
  expect(warnings.join()).toMatch(/Cannot listen on pod-0.*Retrying/)
})

test('uses reloaded credentials in both directions, and keeps them if the next ones are invalid', async () => {
  recordedWarnings()
  const members = await addresses(2)
  const [old, tls] = [new Authority().identity('127.0.0.1'), new Authority().identity('127.0.0.1')]
  const member1 = await startMember({ id: 1, members, tls: old })
  member1.transport.setTls(tls)
  for (const wrong of [{ key: old.key }, { key: '' }, { ca: '' }])
    expect(() => member1.transport.setTls({ ...tls, ...wrong })).toThrow('Invalid TLS credentials')
  const member2 = await startMember({ id: 2, members, tls })
  await expectToReach(member1, member2, 2)
  await expectToReach(member2, member1, 1)
})

const dayMs = 86_400_000

test('a reload refuses a certificate that peers would not accept, and keeps the old one', () => {
  const authority = new Authority({ days: 20 })
  const [old, tls] = [authority.identity('127.0.0.1', 10), authority.identity('127.0.0.1', 30)]
  const transport = tcpTransport({ tls: old })
  const now = Date.now()
  const daysLeft = () => Math.round(((transport.certificateExpiresAtMs ?? 0) - now) / dayMs)
  const clock = vi.spyOn(Date, 'now')
  onTestFinished(() => clock.mockRestore())
  // The other authority has the same name, so only the signature tells them apart.
  expect(() => transport.setTls({ ...new Authority().identity('127.0.0.1'), ca: tls.ca })).toThrow(
    'no authority',
  )
  for (const [credentials, days, problem] of [
    [old, 11, 'expired at'],
    [tls, 21, 'expired at'],
    [tls, -1, 'not valid before'],
  ] as const) {
    clock.mockReturnValue(now + days * dayMs)
    expect(() => transport.setTls(credentials)).toThrow(problem)
  }
  clock.mockRestore()
  expect(daysLeft()).toBe(10)
  transport.setTls(tls)
  expect(daysLeft()).toBe(20)
  transport.setTls(new Authority({ days: 5, parent: authority }).identity('127.0.0.1'))
  expect(daysLeft()).toBe(5)
})

test('a reload refuses a certificate for another host or use', async () => {
  const authority = new Authority()
  const usedFor = (usage: string) => authority.identity('127.0.0.1', 30, `extendedKeyUsage=${usage}`)
  const { transport } = await startMember({
    id: 1,
    members: await addresses(1),
    tls: authority.identity('127.0.0.1'),
  })
  expect(() => transport.setTls(authority.identity('127.0.0.2'))).toThrow('not for the host of this member')
  expect(() => transport.setTls(usedFor('serverAuth'))).toThrow('both server and client')
  transport.setTls(usedFor('serverAuth,clientAuth'))
})

test('replacing the authority closes the links of the old one, and only those', async () => {
  recordedWarnings()
  const members = await addresses(3)
  const stolen = new Authority().identity('127.0.0.1')
  const fresh = new Authority({ parent: new Authority() }).identity('127.0.0.1')
  const ca = `${stolen.ca}${fresh.ca}`
  const member1 = await startMember({ id: 1, members, tls: { ...fresh, ca } })
  const member2 = await startMember({ id: 2, members, tls: { ...fresh, ca } })
  const thief = await startMember({ id: 3, members, tls: { ...stolen, ca } })
  for (const [other, id] of [
    [member2, 2],
    [thief, 3],
  ] as const) {
    await expectToReach(member1, other, id)
    await expectToReach(other, member1, 1)
  }
  // A connection that is verified with the old authority, but has not sent its greeting yet.
  const waiting = connectTls({ ...parseAddress(members.get(1) ?? ''), ...stolen, ca }).on('error', () => {})
  const closed = once(waiting.resume(), 'close').catch(() => undefined)
  await once(waiting, 'secureConnect')
  for (const { links } of [member1, member2, thief]) links.length = 0

  member1.transport.setTls(fresh)
  waiting.write(
    encodeHandshake({
      cluster: 'test',
      from: 9,
      to: 1,
      address: '127.0.0.1:9',
      processId: 'p',
      snapshotBytes: undefined,
    }),
  )
  await closed
  await eventually(() => expect([member1.links[0], thief.links[0]]).toEqual(['3 down', '1 down']))
  thief.transport.send([1], [Buffer.from('forged')])
  await expectToReach(member2, member1, 1)
  await expectToReach(member1, member2, 2)
  expect(member1.received).not.toContain('3: forged')
  expect(member1.greetings).not.toContain('9 at 127.0.0.1:9')
  expect([member1.links.includes('2 down'), member2.links.includes('1 down')]).toEqual([false, false])
})

test.for(['plain TCP', 'TLS'])(
  'strangers do not use up the warnings about peers over %s',
  async (protocol) => {
    const warnings = recordedWarnings()
    const tls = protocol === 'TLS' ? new Authority().identity('127.0.0.1') : undefined
    const members = await addresses(2)
    const member1 = await startMember({
      id: 1,
      members: new Map([...members].slice(0, 1)),
      ...(tls && { tls }),
    })
    const address = parseAddress(members.get(1) ?? '')
    for (let count = 0; count < 60; count++) {
      const socket = tls ? connectTls({ ...address, ca: tls.ca }) : connect(address)
      socket.write(
        encodeHandshake({
          cluster: `name-${count}`,
          from: 2,
          to: 1,
          address: undefined,
          processId: 'p',
          snapshotBytes: undefined,
        }),
      )
      await once(socket.resume(), 'close')
    }
    expect(warnings.filter((text) => text.startsWith('Closed'))).toHaveLength(tls ? 1 : 50)
    member1.transport.setPeers(peersOf(1, members))
    await eventually(() => expect(warnings.join()).toContain('No connection to member 2'))
  },
)

test('accepts a newer peer only if the protocol ranges overlap', () => {
  const reply = (minProtocol: number) =>
    parseReply(
      Buffer.from(JSON.stringify({ minProtocol, protocol: 9, processId: 'a', received: 0, extra: 1 })),
    )
  expect(reply(4).processId).toBe('a')
  expect(() => reply(5)).toThrow('no common protocol version: expected 4 to 4, got 5 to 9')
})

test.each(['10.0.0.1', '10.0.1:7001', '10.0.0.256:1', '0.0.0.0:1', '[::]:1', 'a:0', 'a:65536', 'a,b:1'])(
  'rejects the address %s',
  (address) =>
    expect(() => tcpTransport({ insecure: true }).checkAddress?.(address)).toThrow('Invalid member address'),
)

test('accepts members during a flood of idle connections', async () => {
  recordedWarnings()
  const members = await addresses(2)
  const member1 = await startMember({ id: 1, members })
  const port = Number(members.get(1)?.split(':')[1])
  const silent = Array.from({ length: 300 }, () => connect(port, '127.0.0.1').on('error', () => {}))
  onTestFinished(() => silent.forEach((socket) => void socket.destroy()))
  const member2 = await startMember({ id: 2, members })
  await expectToReach(member1, member2, 2)
  await eventually(() =>
    expect(silent.filter((socket) => socket.destroyed).length).toBeGreaterThanOrEqual(200),
  )
})

test('rejects a listen address that is in use and suggests a fix', async () => {
  const members = await addresses(1)
  await startMember({ id: 1, members })
  await expect(startMember({ id: 1, members })).rejects.toThrow(
    /Cannot listen on .*EADDRINUSE.*Assign member 1/,
  )
})

test.each(['TCP', 'TLS'])(
  'does not warn about a handshake over %s that its own close ends',
  async (protocol) => {
    const warnings = recordedWarnings()
    const tls = protocol === 'TLS' ? new Authority().identity('127.0.0.1') : undefined
    const members = await addresses(1)
    const { transport } = await startMember({ id: 1, members, ...(tls && { tls }) })
    const address = parseAddress(members.get(1) ?? '')
    const silent = connect(address).on('error', () => {})
    await once(silent, 'connect')
    // Connections are accepted in order, so the first one is being served when the second one has been refused.
    await once(connect(address).end('not a handshake').resume(), 'close')
    await eventually(() => expect(warnings).toHaveLength(1))
    await Promise.all([transport.close(), once(silent.resume(), 'close')])
    await setImmediate()
    expect(warnings).toHaveLength(1)
  },
)
