/** A write stores the bytes that it was given, whatever happens to the caller's buffers or to the packer's memory. */
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import {
  bytesCodec,
  type Codec,
  type LogOp,
  type LogStore,
  openLog,
  openSharedLog,
  SharedJournal,
} from '../../../src/api/holdfast.ts'
import { openLmdbLog } from '../../../src/api/lmdb.ts'
import { PaxosStorage } from '../../../src/api/paxos.ts'
import { MemorySnapshotStore, RaftStorage } from '../../../src/api/raft.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { MemoryLog } from '../../../src/storage/log/index.ts'
import { EntryPacker, maxChunkBytes, unpackOp } from '../../../src/storage/log/packed-entries.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

interface Writer {
  append(entries: readonly Uint8Array[]): Promise<unknown>
  readAll(): string[]
}

const textsOf = (entries: readonly (Uint8Array | undefined)[]) =>
  entries.map((bytes) => String(Buffer.from(bytes ?? [])))

const engines = {
  Raft(log: LogStore, codec: Codec<Uint8Array> = bytesCodec): Writer {
    const raft = new RaftStorage({ log, snapshots: new MemorySnapshotStore() }, { codec })
    raft.saveSync({ hardState: { currentTerm: 1, votedFor: 1 } })
    return {
      append: (entries) =>
        raft.save({
          entries: entries.map((data, at) => ({
            index: raft.log.lastIndex + 1 + at,
            term: 1,
            kind: 'command',
            data,
          })),
        }),
      readAll: () => textsOf(raft.log.entries(1, raft.log.lastIndex + 1).map(({ data }) => data)),
    }
  },
  Paxos(log: LogStore, entryCodec: Codec<Uint8Array> = bytesCodec): Writer {
    const paxos = new PaxosStorage({ log }, { entryCodec })
    return {
      append: (entries) => paxos.batch(() => paxos.appendEntries(entries)),
      readAll: () => textsOf(paxos.getEntries(0, paxos.nextIndex)),
    }
  },
}

const writers: Record<string, (log: LogStore) => Writer> = {
  ...engines,
  'a plain log': (log) => ({
    append: (entries) => log.write([{ kind: 'append', entries }]),
    readAll: () => textsOf(log.read(0, log.nextIndex)),
  }),
}

const backends: Record<string, (failpoints: FailpointRegistry) => { log: LogStore; owner: Disposable }> = {
  'a journal'(failpoints) {
    const log = openLog('/log', { fileSystem: new SimulatedDisk(), create: true, failpoints })
    return { log, owner: log }
  },
  'a shared journal'(failpoints) {
    const owner = SharedJournal.open('/log', { fileSystem: new SimulatedDisk(), create: true, failpoints })
    return { log: openSharedLog(owner, 'a', { create: true }), owner }
  },
  LMDB(failpoints) {
    const log = openLmdbLog(temporaryDirectory(), { create: true, failpoints })
    return { log, owner: log }
  },
}

type Resizable = ArrayBuffer & { resize(bytes: number): void }
const Resizable = ArrayBuffer as unknown as new (
  bytes: number,
  options: { maxByteLength: number },
) => Resizable
const changes = [
  (buffer: Resizable) => buffer.resize(2),
  (buffer: Resizable) => buffer.resize(20),
  (buffer: Resizable) => new Uint8Array(buffer).fill(0),
  (buffer: Resizable) => structuredClone(buffer, { transfer: [buffer] }),
]

describe.for(Object.entries(backends))('on %s', ([, open]) => {
  test.for(Object.entries(writers))(
    "a failpoint's callback cannot change what %s stores",
    async ([, create]) => {
      const failpoints = new FailpointRegistry()
      const { log, owner } = open(failpoints)
      using _ = owner
      const writer = create(log)
      const expected: string[] = []
      for (const site of ['log.commit.before', 'log.commit.inside'])
        for (const change of changes) {
          const buffer = new Resizable(10, { maxByteLength: 20 })
          const data = new Uint8Array(buffer).fill(65 + expected.length)
          expected.push(...textsOf([data]))
          using armed = failpoints.arm(site, () => void (armed.hits === 1 && change(buffer)))
          await writer.append([data])
          expect(armed.hits).toBeGreaterThan(0)
        }
      expect(writer.readAll()).toEqual(expected)
    },
  )
})

describe.for(Object.entries(engines))('%s storage', ([, create]) => {
  const batches = [['first', 'second'], ['third'], ['fourth', 'fifth']]

  test('stores the results of a codec that reuses its buffer, and writes to another log meanwhile', async () => {
    using other = new MemoryLog()
    const scratch = Buffer.alloc(100)
    const encode = (bytes: Uint8Array): Uint8Array => {
      other.writeSync([{ kind: 'append', entries: [Buffer.alloc(50, 'other')] }])
      scratch.set(bytes)
      return scratch.subarray(0, bytes.length)
    }
    using log = new MemoryLog()
    const writer = create(log, { encode, decode: (bytes) => bytes })
    for (const batch of batches) await writer.append(batch.map((text) => Buffer.from(text)))
    expect(writer.readAll()).toEqual(batches.flat())
  })

  test('keeps nothing of a write whose last entry is rejected', async () => {
    using log = new MemoryLog()
    const writer = create(log)
    const detached = new Uint8Array(8)
    structuredClone(detached.buffer, { transfer: [detached.buffer] })
    const rejected = writer.append([Buffer.alloc(20_000), Buffer.from('rejected'), detached])
    await expect(rejected).rejects.toMatchObject({
      reason: 'invalid',
      message: expect.stringContaining('detached'),
    })
    await writer.append([Buffer.from('kept')])
    expect(writer.readAll()).toEqual(['kept'])
  })

  const wrappers: Record<string, (onOps: (ops: readonly LogOp[]) => void) => LogStore> = {
    'a subclass of MemoryLog': (onOps) =>
      new (class extends MemoryLog {
        override stage(ops: readonly LogOp[]): void {
          onOps(ops)
          super.stage(ops)
        }
      })(),
    'a proxy': (onOps) =>
      new Proxy(new MemoryLog(), {
        get(log, name) {
          const member = Reflect.get(log, name)
          if (typeof member !== 'function') return member
          return (...args: unknown[]) => {
            if (name === 'stage') onOps(args[0] as LogOp[])
            return member.apply(log, args)
          }
        },
      }),
  }

  test.for(Object.entries(wrappers))('gives %s bytes that it may keep', async ([, wrap]) => {
    const kept: Uint8Array[] = []
    using log = wrap((ops) => kept.push(...ops.flatMap((op) => ('entries' in op ? op.entries : []))))
    const writer = create(log)
    for (const batch of batches) await writer.append(batch.map((text) => Buffer.from(text)))
    expect(kept).toEqual(log.read(log.firstIndex, log.nextIndex))
    expect(writer.readAll()).toEqual(batches.flat())
  })
})

test('a codec cannot change the array of a replaced suffix', () => {
  using log = new MemoryLog()
  const entries = [1, 2].map((index) => ({
    index,
    term: 0,
    kind: 'command' as const,
    data: Buffer.of(index),
  }))
  const encode = (bytes: Uint8Array): Uint8Array => {
    entries.pop()
    return bytes
  }
  const raft = new RaftStorage(
    { log, snapshots: new MemorySnapshotStore() },
    { codec: { ...bytesCodec, encode } },
  )
  raft.log.replaceSuffixSync(1, entries)
  expect(raft.log.entries(1, 3)).toHaveLength(2)
})

test('a save does not undo a vote that its codec has saved', async () => {
  using log = new MemoryLog()
  const vote = { currentTerm: 2, votedFor: 2 }
  const encode = (bytes: Uint8Array): Uint8Array => {
    raft.saveSync({ hardState: vote })
    return bytes
  }
  const raft: RaftStorage = new RaftStorage(
    { log, snapshots: new MemorySnapshotStore() },
    { codec: { ...bytesCodec, encode } },
  )
  const entries = [{ index: 1, term: 1, kind: 'command', data: Buffer.of(1) }] as const
  const saved = raft.save({ hardState: { currentTerm: 1, votedFor: 1 }, entries })
  await expect(saved).rejects.toMatchObject({ reason: 'invalid' })
  expect(raft.hardState).toEqual(vote)
})

test.for(['Raft', 'Paxos'] as const)(
  "a write from the callback of %s's own failpoint is refused",
  async (engine) => {
    const failpoints = new FailpointRegistry()
    using log = new MemoryLog({ failpoints })
    const writer = engines[engine](log)
    let nested: Promise<unknown> | undefined
    const site = engine === 'Raft' ? 'raft.append' : 'paxos.append_entries'
    failpoints.arm(site, () => {
      failpoints.disarm(site)
      nested = writer.append([Buffer.from('nested')]).catch((error) => error)
    })
    await writer.append([Buffer.from('outer')]).catch(() => undefined)
    expect(await nested).toMatchObject({ reason: 'invalid', message: expect.stringContaining('from inside') })
    expect(writer.readAll()).toEqual(['outer'])
  },
)

test('packed entries keep their bytes while the memory grows, and fill their chunks', async () => {
  const size = fc.constantFrom(0, 1, 300, 8188, 8189, 16_380, 16_381, 70_000)
  const property = fc.property(
    fc.array(fc.array(size), { minLength: 1, maxLength: 3 }),
    fc.nat(12),
    (runs, count) => {
      const packer = new EntryPacker()
      const packed = runs.map((sizes, run) => {
        const expected = sizes.map((bytes, at) => Buffer.alloc(bytes, `${run}.${at} `))
        for (const entry of expected) packer.add(entry)
        return { expected, entries: packer.finish() }
      })
      for (const { expected, entries } of packed) {
        for (const prefix of [entries, entries.prefix(count)]) {
          const wanted = prefix === entries ? expected : expected.slice(0, count)
          const op = unpackOp({ kind: 'append', entries: prefix })
          expect(textsOf('entries' in op ? op.entries : [])).toEqual(textsOf(wanted))
          expect([prefix.length, prefix.bytes]).toEqual([wanted.length, Buffer.concat(wanted).length])
        }
        let next = 0
        for (const chunk of entries.chunks) {
          next += chunk.count
          expect(chunk.count === 1 || chunk.bytes.length <= maxChunkBytes).toBe(true)
          expect(chunk.bytes.length + 4 + (expected[next]?.length ?? maxChunkBytes)).toBeGreaterThan(
            maxChunkBytes,
          )
        }
      }
    },
  )
  await fc.assert(property, propertyParameters(30))
})
