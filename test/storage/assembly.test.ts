/** Raft and Paxos storage are opened and assembled in the same way. */
import { describe, expect, test, vi } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import {
  type Codec,
  createCborCodec,
  InvalidArgumentError,
  MemoryLog,
  SharedJournal,
} from '../../src/api/holdfast.ts'
import { PaxosStorage } from '../../src/api/paxos.ts'
import { MemorySnapshotStore, RaftStorage } from '../../src/api/raft.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'

const stores = (log = new MemoryLog()) => ({ log, snapshots: new MemorySnapshotStore() })
type Stores = ReturnType<typeof stores>

describe.each([
  ['Raft', (deps: Stores, options = {}) => new RaftStorage(deps, options), RaftStorage.open<Uint8Array>],
  ['Paxos', (deps: Stores, options = {}) => new PaxosStorage(deps, options), PaxosStorage.open<Uint8Array>],
])('%s storage', (_, assemble, open) => {
  test('refuses an observer or failpoints that its log would not use', async () => {
    const instruments = { observer: { onFailure: vi.fn() }, failpoints: new FailpointRegistry() }
    for (const [name, value] of Object.entries(instruments)) {
      expect(() => assemble(stores(), { [name]: value })).toThrow('Pass it when you open the log')
      expect(() => assemble({ ...stores(), [name]: value })).toThrow('Pass it when you open the log')
    }
    const storage = assemble(stores(new MemoryLog(instruments)))
    instruments.failpoints.arm('log.commit.before', 'return(EIO)')
    await expect(storage.logStore.write([{ kind: 'setCompactedIndex', index: 1 }])).rejects.toThrow()
    expect(instruments.observer.onFailure).toHaveBeenCalledOnce()
  })

  test('refuses a bare log and a misspelled store', () => {
    expect(() => assemble(new MemoryLog() as never)).toThrow('as in { log: ')
    const { log, snapshots } = stores()
    expect(() => assemble({ log, snapshot: snapshots } as never)).toThrow(InvalidArgumentError)
    expect(assemble({ log, snapshots }).snapshots).toBe(snapshots)
  })

  test('has the name of its log, and abort() closes both stores without a flush', () => {
    const options = { fileSystem: new SimulatedDisk(), create: true, allowMissingSegments: true, name: 'a' }
    const storage = open('/node', options)
    expect(storage.name).toBe('a')
    storage.logStore.defer([{ kind: 'setMeta', key: 'key', value: Buffer.from('deferred') }])
    storage.abort()
    expect(() => storage.snapshots.list()).toThrow('closed')
    using reopened = open('/node', options)
    expect(reopened.logStore.getMeta('key')).toBeUndefined()
  })
})

test('Paxos storage needs no snapshot store', () => {
  const storage = new PaxosStorage<string>({ log: new MemoryLog() })
  expect(storage.appendEntry('a')).toBe(1)
  expect(() => storage.snapshots).toThrow('pass { log, snapshots }')
  storage.abort()
})

test('Raft storage for anything but bytes needs a codec', () => {
  const options = () => ({ fileSystem: new SimulatedDisk(), create: true })
  const [codec, create] = [createCborCodec<string>(), true]
  using journal = SharedJournal.open('/journal', options())
  const generic = <T>(codec: Codec<T>) => RaftStorage.open('/node', { ...options(), codec })
  const texts = [
    generic(codec),
    RaftStorage.open('/node', { ...options(), codec, allowMissingSegments: true }),
    RaftStorage.openShared(journal, 'a', { codec, create }),
    new RaftStorage(stores(), { codec }),
  ]
  const bytes = [
    RaftStorage.open('/node', options()),
    RaftStorage.open<Uint8Array>('/node', options()),
    RaftStorage.openShared(journal, 'b', { create }),
    new RaftStorage(stores()),
  ]
  const refused = [
    RaftStorage.open<string>('/node', options()),
    RaftStorage.openShared<string>(journal, 'c', { create }),
    new RaftStorage<string>(stores()),
  ]
  const entries = [{ index: 1, term: 1, kind: 'command', data: 'text' }] as const
  const changes = { hardState: { currentTerm: 1, votedFor: 1 }, entries }
  for (const storage of texts) storage.saveSync(changes)
  for (const storage of refused) expect(() => storage.saveSync(changes)).toThrow(InvalidArgumentError)
  for (const storage of [...texts, ...bytes, ...refused]) storage.close()
})
