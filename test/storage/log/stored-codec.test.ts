/** What Raft and Paxos storage pass to an application's codec, and how they report its failures. */
import { expect, test } from 'vitest'
import { createCborCodec, InvalidArgumentError, MemoryLog } from '../../../src/api/holdfast.ts'
import { MemorySnapshotStore, RaftStorage } from '../../../src/api/raft.ts'

const hardState = { currentTerm: 1, votedFor: 1 }
const deps = () => ({ log: new MemoryLog(), snapshots: new MemorySnapshotStore() })

test('only a Raft noop may lack data, although CBOR can encode undefined', () => {
  using storage = new RaftStorage<unknown>(deps(), { codec: createCborCodec() })
  const save = (kind: string) =>
    storage.saveSync({ hardState, entries: [{ index: 1, term: 1, kind } as never] })
  for (const kind of ['command', 'config']) expect(() => save(kind)).toThrow(InvalidArgumentError)
  save('noop')
  expect(storage.log.entry(1)).toEqual({ index: 1, term: 1, kind: 'noop' })
})
