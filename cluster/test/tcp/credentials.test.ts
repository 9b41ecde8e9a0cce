/** A member starts only with credentials, or if its caller has asked for plain TCP. */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { InvalidArgumentError } from 'holdfast'
import { expect, test } from 'vitest'
import { freeAddress } from '../../../test/support/free-ports.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { openKeyValue, openMember } from '../../src/index.ts'
import { type TlsIdentity, tcpTransport } from '../../src/tcp/index.ts'
import { Puts } from '../puts.ts'
import { Authority } from './certificates.ts'
import { expectToReach, startMember } from './transports.ts'

const bothWays = /tcpTransport\(\{ tls: .*tcpTransport\(\{ insecure: true \}\)/

test.for([undefined, null, { insecure: true }, tcpTransport])(
  'a member with the transport %o is refused before it creates a file',
  async (transport) => {
    const home = temporaryDirectory()
    const options = {
      directory: join(home, 'member'),
      create: 'if-cluster-is-new',
      id: 1,
      members: { 1: '127.0.0.1:1', 2: '127.0.0.1:2' },
      transport: transport as never,
    } as const
    await expect(openMember({ ...options, machine: new Puts() })).rejects.toThrow(bothWays)
    for (const backend of ['file', 'lmdb'] as const)
      await expect(openKeyValue({ ...options, backend })).rejects.toThrow(bothWays)
    expect(readdirSync(home)).toEqual([])
  },
)

test.for([
  [undefined, bothWays],
  [{}, bothWays],
  [{ tls: undefined }, bothWays],
  [{ insecure: false }, bothWays],
  [{ insecure: 'false' }, 'expected a boolean'],
  [{ insecure: 'true' }, 'expected a boolean'],
  [{ insecure: 1 }, 'expected a boolean'],
  [{ tls: null }, '{ key, cert, ca }'],
  [{ tls: false }, '{ key, cert, ca }'],
  [{ tls: {} }, 'Invalid TLS credentials'],
  [{ tls: { rejectUnauthorized: false } }, 'Unknown option "rejectUnauthorized"'],
  [{ tls: {}, insecure: true }, 'Cannot use both'],
] as const)('refuses the options %j', ([options, message]) => {
  expect(() => tcpTransport(options as never)).toThrow(InvalidArgumentError)
  expect(() => tcpTransport(options as never)).toThrow(message)
})

test('an insecure transport refuses credentials, instead of seeming to use them', () => {
  const tls = new Authority().identity('127.0.0.1')
  expect(() => tcpTransport({ insecure: true }).setTls(tls)).toThrow('on an insecure transport')
})

test('refuses a file whose last certificate is cut short', () => {
  const tls = new Authority().identity('127.0.0.1')
  const ca = `${tls.ca}${tls.ca.slice(0, 200)}`
  expect(() => tcpTransport({ tls: { ...tls, ca } })).toThrow('Invalid TLS credentials')
})

test.for<[string, (part: string) => string]>([
  ['no last line break', (part) => part.trimEnd()],
  ['a byte-order mark', (part) => `\ufeff${part}`],
  ['CRLF', (part) => part.replaceAll('\n', '\r\n')],
  ['a comment', (part) => `# Expires 2030-01-01\nsubject=CN = cluster-ca\n\n${part}\n`],
  ['all of these', (part) => `\ufeff# New\r\n${part.trimEnd().replaceAll('\n', '\r\n')}`],
])('members connect with files that are joined from parts with %s', async ([, save]) => {
  const saved = (pem: string | Buffer) =>
    Buffer.from(
      `${pem}`
        .split(/(?=-----BEGIN)/)
        .map(save)
        .join(''),
    )
  const old = new Authority().identity('127.0.0.1')
  const { key, cert, ca } = new Authority({ parent: new Authority() }).identity('127.0.0.1')
  const tls: TlsIdentity = { key: saved(key), cert: saved(cert), ca: saved(`${old.ca}${ca}`) }
  const members = new Map([
    [1, await freeAddress()],
    [2, await freeAddress()],
  ])
  const reloaded = await startMember({ id: 1, members, tls: old })
  reloaded.transport.setTls(tls)
  const started = await startMember({ id: 2, members, tls })
  await expectToReach(reloaded, started, 2)
  await expectToReach(started, reloaded, 1)
})
