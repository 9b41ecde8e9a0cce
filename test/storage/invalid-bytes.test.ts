/** Every public call that takes bytes refuses an array that it would store or look up wrongly. */
import { describe, expect, onTestFinished, test } from 'vitest'
import { SimulatedDisk } from '../../src/api/disk.ts'
import { bytesCodec, createCborCodec, MemoryLog } from '../../src/api/holdfast.ts'
import { FileStateMachine } from '../../src/api/kv.ts'
import { type LmdbDatabase, LmdbEnvironment } from '../../src/api/lmdb.ts'
import { PaxosStorage } from '../../src/api/paxos.ts'
import { RaftStorage } from '../../src/api/raft.ts'
import { Applier } from '../../src/api/state-machine.ts'
import { Slab } from '../../src/base/codec/index.ts'
import { MemoryNetwork } from '../../src/simulation/network/index.ts'
import { fileAdapter, startStore } from '../state/kv/adapters.ts'
import { fastDirectory } from '../support/temporary-directory.ts'

const first = { index: 1, term: 1 }
const state = Uint8Array.of(1)

/**
 * `getBinaryFast` of lmdb-js returns one large Buffer, whose `length` it overrides with that of the value. A copy
 * takes the whole Buffer, with what earlier reads have left in it.
 */
function claiming(length: number): Uint8Array {
  return Object.defineProperty(new TextEncoder().encode('value, and an old secret'), 'length', {
    value: length,
  })
}

function openRaft(): RaftStorage {
  const storage = RaftStorage.open('/node', {
    fileSystem: new SimulatedDisk(),
    create: true,
    segmentBytes: 65_536,
  })
  onTestFinished(() => storage.abort())
  return storage
}

function openPaxos(): PaxosStorage<Uint8Array, Uint8Array> {
  return new PaxosStorage({ log: new MemoryLog() }, { entryCodec: bytesCodec, snapshotCodec: bytesCodec })
}

async function openApplier(): Promise<Applier<Uint8Array, never>> {
  const machine = {
    codec: bytesCodec,
    applyBatch: () => [],
    snapshot: () => ({ data: [state] }),
    restore() {},
  }
  return (await Applier.open<Uint8Array, never>(openRaft(), machine)).applier
}

function inTransaction(work: (database: LmdbDatabase) => void): void {
  using environment = LmdbEnvironment.open(fastDirectory(), { create: true })
  const database = environment.openDatabase('state', { create: true }) ?? expect.unreachable()
  environment.transact(() => work(database))
}

const saveAs = (kind: 'command' | 'config') => (data: Uint8Array) =>
  openRaft().save({ hardState: { currentTerm: 1, votedFor: 1 }, entries: [{ ...first, kind, data }] })

const uses: Record<string, (bytes: Uint8Array) => unknown> = {
  'an entry of a log': (bytes) => new MemoryLog().write([{ kind: 'append', entries: [bytes] }]),
  'a metadata value': (value) => new MemoryLog().write([{ kind: 'setMeta', key: 'a', value }]),
  'a Raft command': saveAs('command'),
  'a Raft configuration': saveAs('config'),
  'a Paxos entry': (bytes) => openPaxos().appendEntry(bytes),
  'a Paxos snapshot': (bytes) => openPaxos().setSnapshot(bytes),
  'the metadata of a stop sign': (metadata) =>
    openPaxos().setStopsign({ nextConfig: { configurationId: 2, nodes: [1] }, metadata }),
  'a part of a CBOR value': (bytes) => createCborCodec().encode({ bytes }),
  'the data of a snapshot': (bytes) => openRaft().snapshots.write(first, bytes),
  'a chunk of a snapshot': (bytes) => openRaft().snapshots.write(first, [bytes].values()),
  'the members of a snapshot': (membership) => openRaft().snapshots.write({ ...first, membership }, state),
  'the control record of a snapshot': (control) => openRaft().snapshots.write({ ...first, control }, state),
  'the members of an applier': async (bytes) =>
    (await openApplier()).compact({ membership: { index: 0, bytes } }),
  'a command of an applier': async (bytes) => (await openApplier()).encode(bytes),
  'a value of the key-value store': (value) =>
    new FileStateMachine(openRaft()).codec.encode({ kind: 'put', key: state, value }),
  'the key of a read': async (key) => (await startStore(fileAdapter)).get(key),
  'the bound of a scan': async (gte) => (await startStore(fileAdapter)).scan({ gte, limit: 1 }),
  'the prefix of a watch': async (prefix) => (await startStore(fileAdapter)).watch(prefix).next(),
  'a key of an LMDB database': (key) => inTransaction((database) => database.put(key, state)),
  'a value of an LMDB database': (value) => inTransaction((database) => database.put(state, value)),
  'a message on a memory network': (bytes) => new MemoryNetwork().transport().send([2], [bytes]),
  'bytes that are copied into a slab': (bytes) => new Slab().copy(bytes),
}

describe.for([5, 100])('an array of 24 bytes that claims to have %i', (length) => {
  test.for(Object.entries(uses))('is refused as %s', async ([, use]) => {
    await expect(async () => await use(claiming(length))).rejects.toThrow(/length is overridden/)
  })
})

describe('an array whose buffer has been transferred', () => {
  // The CBOR library refuses such an array itself, with an error of its own.
  const { 'a part of a CBOR value': _, ...checkedUses } = uses
  test.for(Object.entries(checkedUses))('is refused as %s', async ([, use]) => {
    const bytes = new Uint8Array(24)
    structuredClone(bytes.buffer, { transfer: [bytes.buffer] })
    await expect(async () => await use(bytes)).rejects.toThrow(/is detached/)
  })
})
