/** Reads the stores and messages that each release has recorded. See docs/appendix/formats.md. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { json } from 'node:stream/consumers'
import { gunzipSync } from 'node:zlib'
import { describe, expect, onTestFinished, test } from 'vitest'
import { Path } from '../../../src/base/files/index.ts'
import { exitCodeForChecks, verifyStores } from '../../../src/cli/check-stores.ts'
import { restoreBackup } from '../../../src/cli/cluster/restore.ts'
import { decodeMessage } from '../../../src/cluster/context/message.ts'
import { decodePeerReport } from '../../../src/cluster/context/peer-report.ts'
import { decodeRaftMessage } from '../../../src/cluster/engines/index.ts'
import { openKeyValue, openMember } from '../../../src/cluster/index.ts'
import { decodeControl } from '../../../src/cluster/paxos/control.ts'
import { decodePacket } from '../../../src/cluster/paxos/packet.ts'
import { readFrames } from '../../../src/cluster/tcp/frames.ts'
import { readHello, readReply } from '../../../src/cluster/tcp/handshake.ts'
import { MemoryNetwork } from '../../../src/network/index.ts'
import { decodeEnvelope } from '../../../src/state/replica/envelope.ts'
import { LmdbEnvironment } from '../../../src/storage/lmdb/index.ts'
import { openLog } from '../../../src/storage/log/index.ts'
import { listLmdbLogs, openLmdbLog, removeLmdbLog } from '../../../src/storage/log/lmdb-log/index.ts'
import { RaftStorage } from '../../../src/storage/raft/index.ts'
import { engineTest, paxosTest } from '../../cluster/engines/engine-test.ts'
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

// The first fixture lacks these stores.
describe.each(readdirSync(fixtures).filter((name) => name !== '0.1.0.json.gz'))('%s', (fixture) => {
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

  test('notices a damaged name of the LMDB log, once it has been opened', () => {
    const directory = extract(fixture, 'truncated-lmdb-log')
    openLmdbLog(directory).close()
    const file = join(directory, 'data.mdb')
    writeFileSync(file, readFileSync(file, 'latin1').replaceAll('log\0', 'lof\0'), 'latin1')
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
})

test('a backup directory cannot be opened, even without its lock file', () => {
  const directory = extract('0.1.0.json.gz', 'backup')
  expect(() => openLog(directory)).toThrow('it is a backup, taken at 20')
  rmSync(join(directory, 'holdfast.lock'))
  expect(() => openLog(directory)).toThrow('it is a backup')
})

test.each(['holdfast.manifest', 'state/segment-0000000001'])(
  'restore and verify reject a backup directory with a damaged %s',
  async (name) => {
    const backup = new Path(extract('0.1.0.json.gz', 'backup'))
    backup.join(name).withFile('write', (file) => file.writeSync(Buffer.from('damage'), 100))
    expect(exitCodeForChecks(await verifyStores(backup))).toBe(1)
    await expect(restoreBackup(backup, backup.parent.join('new'))).rejects.toThrow('not an intact backup')
  },
)

describe.each(readdirSync(fixtures))('%s', (fixture) => {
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
      'dist/src/cli/main.js',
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
