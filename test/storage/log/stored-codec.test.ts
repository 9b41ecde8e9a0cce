/** What Raft and Paxos storage pass to an application's codec, and how they report its failures. */
import { expect, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import {
  CorruptionError,
  createCborCodec,
  InvalidArgumentError,
  MemoryLog,
} from '../../../src/api/holdfast.ts'
import { MemorySnapshotStore, RaftStorage } from '../../../src/api/raft.ts'
import { paxosEngineSites } from '../../../src/base/index.ts'
import { writeReserved } from '../../../src/storage/log/index.ts'
import { PaxosStorage, paxosMetaKeys } from '../../../src/storage/paxos/index.ts'
import { errorOf } from '../../support/thrown-by.ts'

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

const bug = new Error('a bug')
const brokenCodec = {
  encode: () => Uint8Array.of(1),
  decode(): unknown {
    throw bug
  },
}

function expectCodecAdvice(read: () => unknown): Error {
  const error = errorOf(read)
  expect(error).toBeInstanceOf(CorruptionError)
  expect(error.message).toContain('check the codec first')
  expect(error.message).not.toContain('Stop writing')
  return error
}

test('a Raft entry that the codec cannot decode is blamed on the codec first', () => {
  using storage = new RaftStorage<unknown>(deps(), { codec: brokenCodec })
  storage.saveSync({ hardState, entries: [{ index: 1, term: 1, kind: 'command', data: 1 }] })
  expect(expectCodecAdvice(() => storage.log.entry(1))).toMatchObject({ index: 1, cause: bug })
})

test('a Paxos entry or snapshot that the codec cannot decode is blamed on the codec first', () => {
  using paxos = new PaxosStorage(deps(), { entryCodec: brokenCodec, snapshotCodec: brokenCodec })
  paxos.appendEntry(1)
  paxos.setSnapshot(1)
  for (const read of [() => paxos.getEntries(0, 1), () => paxos.getSuffix(0), () => paxos.getSnapshot()])
    expect(expectCodecAdvice(read).cause).toBe(bug)
})

test('a snapshot codec that returns nothing is blamed too, instead of hiding the snapshot', () => {
  using paxos = new PaxosStorage<unknown>(deps(), {
    snapshotCodec: { ...brokenCodec, decode: () => undefined },
  })
  paxos.setSnapshot(1)
  expectCodecAdvice(() => paxos.getSnapshot())
})

test("Holdfast's own metadata and an injected failure are not blamed on the codec", () => {
  const failpoints = new FailpointRegistry()
  using paxos = new PaxosStorage({ log: new MemoryLog({ failpoints }) })
  // The decoder of a stop sign throws on these bytes, as an application's codec would.
  paxos.logStore.writeSync([writeReserved(paxosMetaKeys.stopsign, Uint8Array.of(0xff))])
  const malformed = errorOf(() => paxos.getStopsign())
  failpoints.arm(paxosEngineSites.read, 'return')
  for (const error of [malformed, errorOf(() => paxos.getSnapshot())]) {
    expect(error.cause).toBeInstanceOf(Error)
    expect(error.message).toContain('Stop writing to it, and rebuild this node')
  }
})
