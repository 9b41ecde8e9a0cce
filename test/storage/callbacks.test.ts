/** A callback whose result is needed at once is refused if it returns a promise or an invalid value. */
import { expect, test } from 'vitest'
import { SimulatedDisk } from '../../src/api/disk.ts'
import { bytesCodec, InvalidArgumentError } from '../../src/api/holdfast.ts'
import { PaxosStorage } from '../../src/api/paxos.ts'
import { asEtcdRaftStorage } from '../../src/api/raft.ts'
import { commands, MemoryNode, nodeWith } from './raft/fixtures.ts'

const bytes = Uint8Array.of(1)
const last = { index: 1, term: 1 }

function attached(machine: { durableApplied?: () => never; membership?: () => never }): MemoryNode {
  const node = nodeWith([1], 1)
  node.attachStateMachine({ durableApplied: () => last, ...machine })
  return node
}

function throughRaft(codec: typeof bytesCodec): unknown {
  const node = new MemoryNode(undefined, undefined, { codec })
  node.saveSync({ hardState: { currentTerm: 1, votedFor: 1 }, entries: commands(1, [1]) })
  return node.log.entries(1, 2)
}

function paxosWith(decode: () => never): PaxosStorage<Uint8Array, Uint8Array> {
  const storage = PaxosStorage.open<Uint8Array, Uint8Array>('/node', {
    create: true,
    fileSystem: new SimulatedDisk(),
    entryCodec: { ...bytesCodec, decode },
    snapshotCodec: { ...bytesCodec, decode },
  })
  storage.appendEntry(bytes)
  storage.setSnapshot(bytes)
  return storage
}

const etcd = (options: object) => asEtcdRaftStorage(nodeWith([1]), { membership: undefined }, options)

/** Each call, with a valid result of its callback and the invalid ones. */
const calls: [string, (callback: () => never) => unknown, unknown, ...unknown[]][] = [
  [
    'durableApplied in recover()',
    (durableApplied) => attached({ durableApplied }).recover(),
    last,
    1,
    undefined,
  ],
  [
    'durableApplied in purge()',
    (durableApplied) => attached({ durableApplied }).log.purge(last),
    last,
    { index: Number.NaN, term: 1 },
  ],
  ['membership', (membership) => attached({ membership }).recover(), { bytes }, bytes, { bytes: '1,2' }],
  ['confState in initialState()', (confState) => etcd({ confState }).initialState(), []],
  ['confState in snapshot()', (confState) => etcd({ confState }).snapshot(), []],
  ['membershipIndex', (membershipIndex) => etcd({ membershipIndex }).snapshot(), 0, undefined],
  ['encode', (encode) => throughRaft({ ...bytesCodec, encode }), bytes, 'text'],
  ['decode in Raft', (decode) => throughRaft({ ...bytesCodec, decode }), bytes],
  ['decode of a Paxos entry', (decode) => paxosWith(decode).getSuffix(0), bytes],
  ['decode of a Paxos snapshot', (decode) => paxosWith(decode).getSnapshot(), bytes],
]

test.each(calls)('%s', async (_, call, valid, ...invalid) => {
  const run = async (result: () => unknown) => await call(result as () => never)
  await run(() => valid)
  await expect(run(async () => valid)).rejects.toThrow('Use a synchronous function')
  await expect(run(() => Promise.reject(new Error('late')))).rejects.toThrow(InvalidArgumentError)
  for (const value of invalid) await expect(run(() => value)).rejects.toThrow(InvalidArgumentError)
})
