/** Reads the stores and messages that each release has recorded. See docs/appendix/formats.md. */

import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { json } from 'node:stream/consumers'
import { gunzipSync } from 'node:zlib'
import { describe, expect, onTestFinished, test } from 'vitest'
import { clusterExtension } from '../../../cluster/src/cli/tool-extension.ts'
import { decodeMessage } from '../../../cluster/src/context/message.ts'
import { decodePeerReport } from '../../../cluster/src/context/peer-report.ts'
import { decodeRaftMessage } from '../../../cluster/src/engines/index.ts'
import { openKeyValue, openMember } from '../../../cluster/src/index.ts'
import { decodeControl } from '../../../cluster/src/paxos/control.ts'
import { decodePacket } from '../../../cluster/src/paxos/packet.ts'
import { decodeEnvelope } from '../../../cluster/src/replica/envelope.ts'
import { readFrames } from '../../../cluster/src/tcp/frames.ts'
import { readHello, readReply } from '../../../cluster/src/tcp/handshake.ts'
import { engineTest, paxosTest } from '../../../cluster/test/engines/engine-test.ts'
import { Path } from '../../../src/base/files/index.ts'
import { exitCodeForChecks, verifyStores } from '../../../src/cli/check-stores.ts'
import { MemoryNetwork } from '../../../src/simulation/network/index.ts'
import { LmdbEnvironment } from '../../../src/storage/lmdb/index.ts'
import { openLog } from '../../../src/storage/log/index.ts'
import {
  listLmdbLogs,
  openLmdbLog,
  openLmdbLogIn,
  removeLmdbLog,
} from '../../../src/storage/log/lmdb-log/index.ts'
import { PaxosStorage } from '../../../src/storage/paxos/index.ts'
import { RaftStorage } from '../../../src/storage/raft/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const fixtures = 'test/package/formats/fixtures'
const timeoutMs = 100_000

/** Extracts one file or directory of a fixture, and returns its path. */
function extract(fixture: string, name: string): string {
  const root = temporaryDirectory()
  const files: [string, string | null][] = JSON.parse(
    String(gunzipSync(readFileSync(join(fixtures, fixture)))),
  )
  for (const [path, content] of files) {
    if (path.split('/')[0] !== name) continue
    if (content === null) mkdirSync(join(root, path))
    else writeFileSync(join(root, path), content, 'base64')
  }
  return join(root, name)
}

const asBuffer = (_: string, value: unknown) =>
  value instanceof Uint8Array ? Buffer.from(value).toJSON() : value
const frames = (bytes: Buffer) => readFrames(Readable.from([bytes]), { maxPayloadBytes: 4096 })
const decoders: Record<string, (bytes: Buffer) => unknown> = {
  hello: (bytes) => readHello(frames(bytes)),
  reply: (bytes) => readReply(frames(bytes)),
  report: decodePeerReport,
  message: decodeMessage,
  packet: decodePacket,
  raft: decodeRaftMessage,
  control: decodeControl,
  envelope: (bytes) => decodeEnvelope(bytes, 'log'),
}

async function expectRecordedKeys(
  directory: string,
  backend: 'file' | 'lmdb',
  cluster?: string,
): Promise<void> {
  const member = { directory, id: 1, members: { 1: 'a:1' }, transport: new MemoryNetwork().transport() }
  const kv = await openKeyValue({ ...member, backend, cluster, clock: 'uptime', timeoutMs })
  onTestFinished(() => kv.close())
  // The stored idempotency key must suppress this write.
  await kv.put('in-snapshot', 'again', { idempotencyKey: 'first' }).catch((error) => {
    expect(error.code).toBe('HOLDFAST_RESULT_LOST')
  })
  await kv.put('new', 'e')
  const { entries } = await kv.scan({})
  expect(entries.map(({ key, value }) => `${key}=${value}`)).toEqual([
    'expiring=c',
    'in-log=d',
    'in-snapshot=a',
    'new=e',
  ])
  expect(entries[0]?.expireAt).toBeGreaterThanOrEqual(7_200_000)
}

describe.each(readdirSync(fixtures))('%s', (fixture) => {
  test('keeps truncated entries of the LMDB log hidden, also after it is written and reopened', () => {
    const directory = extract(fixture, 'truncated-lmdb-log')
    for (const expected of [
      [0, 1],
      [0, 1, 255],
    ]) {
      using log = openLmdbLog(directory)
      expect(Array.from(log.entries(), ({ value }) => value[0])).toEqual(expected)
      expect(log.audit()).toEqual([])
      log.writeSync([{ kind: 'append', entries: [Buffer.of(255)] }])
    }
  })

  test('notices a damaged name of the LMDB log', () => {
    const directory = extract(fixture, 'truncated-lmdb-log')
    const file = join(directory, 'data.mdb')
    writeFileSync(file, readFileSync(file, 'latin1').replaceAll(/(?<!cata)log\0/g, 'lof\0'), 'latin1')
    expect(() => openLmdbLog(directory, { create: true })).toThrow('its database is missing')
  })

  test('lists and removes the LMDB log', () => {
    using environment = LmdbEnvironment.open(extract(fixture, 'truncated-lmdb-log'))
    expect(listLmdbLogs(environment)).toEqual(['log'])
    removeLmdbLog(environment, 'log')
    expect(listLmdbLogs(environment)).toEqual([])
  })

  test('reads each kind of Raft entry', () => {
    using storage = RaftStorage.open(extract(fixture, 'entry-kinds'))
    expect(
      storage.log.entries(1, 5).map(({ kind, data }) => [kind, data && String(Buffer.from(data))]),
    ).toEqual([
      ['command', 'data'],
      ['noop', 'data'],
      ['config', 'data'],
      ['noop', undefined],
    ])
  })

  test('reads each kind of database in an LMDB environment', () => {
    using environment = LmdbEnvironment.open(extract(fixture, 'lmdb-environment'))
    expect(listLmdbLogs(environment)).toEqual(['paxos'])
    const mode = environment.openDatabase('settings', { create: false })?.get(Buffer.from('mode'))
    expect(new TextDecoder().decode(mode)).toBe('fast')
    using storage = new PaxosStorage({ log: openLmdbLogIn(environment, 'paxos') })
    const ballot = { configId: 1, n: 2, priority: 3, pid: 4 }
    expect([storage.getPromise(), storage.getAcceptedRound()]).toEqual([ballot, ballot])
    expect([storage.getSnapshot(), storage.getDecidedIdx(), storage.getSuffix(1)]).toEqual([
      'snapshot',
      2,
      ['large'.repeat(2000)],
    ])
    expect(storage.getStopsign()).toEqual({ nextConfig: { configurationId: 2, nodes: [1, 2] } })
    using recreated = openLmdbLogIn(environment, 'removed', { create: true })
    expect([recreated.nextIndex, recreated.getMeta('small')]).toEqual([0, undefined])
  })

  test.each([
    ['log', ['log']],
    ['entry-kinds', ['Raft storage']],
    ['lmdb-environment', ['Paxos storage']],
    ['raft-file', ['Raft storage', 'snapshots', 'state machine on files']],
    ['raft-lmdb', ['Raft storage', 'snapshots', 'state machine on LMDB']],
    ['paxos-1', ['Paxos storage', 'snapshots']],
  ])('verifies %s', async (name, kinds) => {
    const checks = await verifyStores(new Path(extract(fixture, name)), { extension: clusterExtension })
    expect([exitCodeForChecks(checks), checks.map(({ kind }) => kind)]).toEqual([0, kinds])
  })

  test.each([
    ['log', openLog],
    ['lmdb-log', openLmdbLog],
  ])('reads and extends the %s', (name, open) => {
    const log = open(extract(fixture, name))
    onTestFinished(() => log.close())
    log.writeSync([{ kind: 'append', entries: [Buffer.alloc(100, 100)] }])
    expect([log.firstIndex, log.nextIndex]).toEqual([10, 101])
    expect(log.read(10, 101).map((entry) => Buffer.from(entry))).toEqual(
      Array.from({ length: 91 }, (_, at) => Buffer.alloc(100, at + 10)),
    )
    const meta = ['small', 'large'].map((key) => String(Buffer.from(log.getMeta(key) ?? [])))
    expect(meta).toEqual(['vote', 'large'.repeat(1000)])
  })

  for (const backend of ['file', 'lmdb'] as const) {
    engineTest(`restarts a Raft member with ${backend} state`, async () => {
      await expectRecordedKeys(extract(fixture, `raft-${backend}`), backend)
    })

    engineTest(`rebuilds ${backend} state from the snapshot and the log`, async () => {
      const directory = extract(fixture, `raft-${backend}`)
      rmSync(join(directory, 'state'), { recursive: true })
      await expectRecordedKeys(directory, backend)
    })
  }

  engineTest('restores the backup', async () => {
    const directory = join(temporaryDirectory(), 'restored')
    execFileSync(process.execPath, [
      'cluster/dist/src/cli/main.js',
      'restore',
      extract(fixture, 'backup'),
      directory,
      '--new-cluster',
    ])
    await expectRecordedKeys(directory, 'file', 'restored')
  })

  paxosTest('restarts a Paxos cluster', async () => {
    const network = new MemoryNetwork()
    const readCommands = async (id: number) => {
      let commands: unknown[] = []
      const member = await openMember({
        protocol: 'paxos',
        directory: extract(fixture, `paxos-${id}`),
        id,
        members: { 1: 'a:1', 2: 'b:1' },
        transport: network.transport(),
        timeoutMs,
        machine: {
          apply: (command: unknown) => commands.push(command),
          save: () => [Buffer.from(JSON.stringify(commands))],
          async load(data: AsyncIterable<Uint8Array>) {
            commands = (await json(data)) as unknown[]
          },
        },
      })
      onTestFinished(() => member.close())
      return await member.read(() => commands)
    }
    for (const commands of await Promise.all([1, 2].map(readCommands)))
      expect(commands).toEqual(['in-snapshot', { in: ['log', 1.5] }])
  })

  test('decodes the wire messages', async () => {
    const samples: { format: string; hex: string; value: object }[] = JSON.parse(
      readFileSync(extract(fixture, 'wire.json'), 'utf8'),
    )
    expect(new Set(samples.map(({ format }) => format))).toEqual(new Set(Object.keys(decoders)))
    for (const { format, hex, value } of samples) {
      const decoded = await decoders[format]?.(Buffer.from(hex, 'hex'))
      expect(JSON.parse(JSON.stringify(decoded ?? null, asBuffer)), format).toMatchObject(value)
    }
  })
})
