/** Input is stored or rejected, never ignored, and the writer accepts only what the reader can read. */
import { expect, test } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import {
  bytesCodec,
  createCborCodec,
  InvalidArgumentError,
  MemoryLog,
  openLog,
  openLogView,
  ReadFailedError,
} from '../../src/api/holdfast.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'
import { LmdbEnvironment } from '../../src/storage/lmdb/index.ts'
import { openLmdbLog } from '../../src/storage/log/lmdb/index.ts'
import { PaxosStorage } from '../../src/storage/paxos/index.ts'
import { RaftStorage } from '../../src/storage/raft/index.ts'
import { MemoryNode } from '../storage/raft/fixtures.ts'

/** Passes a value that the types forbid, as a JavaScript caller can. */
const untyped = (value: unknown): never => value as never
const data = Buffer.from('data')
const entry = (index: number, term = 1) => ({ index, term, kind: 'command', data }) as const
const ballot = { configId: 1, n: 1, priority: 0, pid: 1 }
const hardState = { currentTerm: 1, votedFor: 'a' }

const openers: Record<string, (directory: string, options: never) => unknown> = {
  openLog,
  openLogView,
  openLmdbLog,
  'LmdbEnvironment.open': LmdbEnvironment.open,
  'RaftStorage.open': RaftStorage.open,
  'PaxosStorage.open': PaxosStorage.open,
}

test.each(Object.entries(openers))('%s rejects unknown and mistyped options before any I/O', (_, open) => {
  const invalid = [
    { readOnly: true },
    { create: 'false' },
    { name: 7 },
    { observer: true },
    { failpoints: {} },
    null,
  ]
  for (const options of invalid)
    expect(() => open('/missing/store', untyped(options))).toThrow(InvalidArgumentError)
})

test.each([
  { hardState: { currentTerm: 1, vote: 'a' } },
  { hardstate: hardState, entries: [] },
  { hardState, entry: entry(1) },
  { hardState, entries: [{ ...entry(1), context: data }] },
  Promise.resolve({ hardState }),
])('save rejects %o', async (changes) => {
  using storage = RaftStorage.open('/node', { fileSystem: new SimulatedDisk(), create: true })
  await expect(storage.save(untyped(changes))).rejects.toThrow(InvalidArgumentError)
  expect(storage.hardState).toBeUndefined()
})

test.each([
  { kind: 'setSnapshot', value: 'misnamed' },
  { kind: 'setStopsign', stopSign: { nextConfig: { configurationId: 2, nodes: [1] } } },
  { kind: 'setStopsign', stopsign: { nextConfig: { configurationId: 2, nodes: [1] }, metaData: data } },
  { kind: 'setPromise', ballot: { ...ballot, epoch: 2 } },
])('writeAtomically rejects %o', (op) => {
  using storage = new PaxosStorage({ log: new MemoryLog() })
  expect(() => storage.writeAtomically([untyped(op)])).toThrow(InvalidArgumentError)
})

test('the log rejects unknown fields and read options', () => {
  using log = new MemoryLog()
  expect(() => log.stage([untyped({ kind: 'append', from: 5, entries: [data] })])).toThrow(
    'Unknown field "from"',
  )
  expect(() => log.read(0, 0, untyped({ maxSize: 1 }))).toThrow('Unknown option "maxSize"')
})

test('batch rejects an asynchronous callback', async () => {
  using storage = new PaxosStorage({ log: new MemoryLog() })
  await expect(storage.batch(async () => undefined)).rejects.toThrow('it returned a promise')
})

test('batch rejects if its callback swallows the error of a write', async () => {
  using storage = new PaxosStorage({ log: new MemoryLog() })
  const batched = storage.batch(() => expect(() => storage.appendEntry(Symbol())).toThrow())
  await expect(batched).rejects.toThrow(InvalidArgumentError)
})

test('a hard state that is changed in place is saved', async () => {
  const disk = new SimulatedDisk()
  using storage = RaftStorage.open('/node', { fileSystem: disk, create: true })
  await storage.save({ hardState })
  const loaded = Object.assign((await storage.recover()).hardState ?? hardState, { currentTerm: 2 })
  await storage.save({ hardState: loaded })
  using recovered = RaftStorage.open('/node', { fileSystem: disk.crash() })
  expect(recovered.hardState).toEqual({ currentTerm: 2, votedFor: 'a' })
})

test('a failpoint callback that reads during a write does not leave a stale hard state', () => {
  const failpoints = new FailpointRegistry()
  const node = new MemoryNode(new MemoryLog({ failpoints }))
  failpoints.arm('log.commit.before', () => void node.hardState)
  node.saveSync({ hardState })
  expect(node.hardState).toEqual(hardState)
})

test('a store refuses a codec with another name once it holds a value', () => {
  const store = new MemoryLog()
  const cbor = createCborCodec<Uint8Array>()
  new MemoryNode(store, undefined, { codec: cbor }).saveSync({ hardState })
  new MemoryNode(store).log.appendSync([entry(1)])
  expect(() => new MemoryNode(store, undefined, { codec: cbor })).toThrow(
    'it was written with the codec "bytes"',
  )

  const paxos = new MemoryLog()
  new PaxosStorage({ log: paxos }, { entryCodec: bytesCodec }).writeAtomically([
    { kind: 'appendEntry', entry: data },
    { kind: 'setSnapshot', snapshot: 'state' },
  ])
  expect(() => new PaxosStorage({ log: paxos })).toThrow('Pass that codec as the option "entryCodec"')
  expect(
    () => new PaxosStorage({ log: paxos }, { entryCodec: bytesCodec, snapshotCodec: bytesCodec }),
  ).toThrow('Pass that codec as the option "snapshotCodec"')
})

test('a codec that does not return bytes is rejected', () => {
  using storage = new PaxosStorage(
    { log: new MemoryLog() },
    {
      entryCodec: untyped({ encode: String, decode: String }),
    },
  )
  expect(() => storage.appendEntry('text')).toThrow('instead of a Uint8Array')
})

test('an append skips the purged prefix, but must agree with it at the boundary', () => {
  using node = new MemoryNode()
  const { log } = node
  node.attachStateMachine({ durableApplied: () => entry(2) })
  node.saveSync({
    hardState: { currentTerm: 2, votedFor: undefined },
    entries: [entry(1), entry(2), entry(3)],
  })
  log.purge(entry(2))
  log.appendSync([entry(1)])
  log.appendSync([entry(1), entry(2), entry(3), entry(4)])
  expect([log.firstIndex, log.lastIndex]).toEqual([3, 4])
  expect(() => log.appendSync([entry(2, 2), entry(3, 2)])).toThrow('Invalid term 2 for index 2')
})

test('a failed read throws ReadFailedError and leaves the log usable', () => {
  using log = new MemoryLog()
  log.writeSync([{ kind: 'setMeta', key: 'large', value: Buffer.alloc(5000) }])
  log.disk.onCall = ({ syscall }) => (syscall === 'read' ? { kind: 'error', code: 'EIO' } : undefined)
  expect(() => log.getMeta('large')).toThrow(ReadFailedError)
  log.disk.onCall = undefined
  expect(log.getMeta('large')).toHaveLength(5000)
})

test('sync makes deferred operations durable', async () => {
  const log = new MemoryLog()
  log.defer([{ kind: 'setMeta', key: 'key', value: data }])
  await log.flush()
  expect(log.crash().getMeta('key')).toEqual(new Uint8Array(data))
})
