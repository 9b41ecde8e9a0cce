/** Restarts the members and decodes the messages that each release has recorded. */
import { execFileSync } from 'node:child_process'
import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { json } from 'node:stream/consumers'
import { MemoryNetwork } from 'holdfast/internal/simulation'
import { describe, expect, onTestFinished, test } from 'vitest'
import { extract, fixtures } from '../../test/package/formats/extract.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { decodeMessage } from '../src/context/message.ts'
import { decodePeerReport } from '../src/context/peer-report.ts'
import { decodeRaftMessage } from '../src/engines/index.ts'
import { openKeyValue, openMember } from '../src/index.ts'
import { decodeControl } from '../src/paxos/control.ts'
import { decodePacket } from '../src/paxos/packet.ts'
import { decodeEnvelope } from '../src/replica/envelope.ts'
import { readFrames } from '../src/tcp/frames.ts'
import { readHello, readReply } from '../src/tcp/handshake.ts'
import { engineTest, paxosTest } from './engines/engine-test.ts'

const timeoutMs = 100_000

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

describe.each(fixtures)('%s', (fixture) => {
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
