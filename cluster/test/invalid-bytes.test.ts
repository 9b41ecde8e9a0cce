/** Every public call of the cluster that takes bytes refuses what it would send or store wrongly. */
import { bytesCodec } from 'holdfast'
import { describe, expect, test } from 'vitest'
import { freeAddress } from '../../test/support/free-ports.ts'
import type { OutgoingSnapshot } from '../src/replica/index.ts'
import { createCluster } from './key-value/key-value-cluster.ts'
import { ListMachine, openLeader, openTestReplica } from './replica/test-replica.ts'
import { expectToReach, recordedWarnings, startMember } from './tcp/transports.ts'

function detached(): Uint8Array {
  const bytes = new Uint8Array(24)
  structuredClone(bytes.buffer, { transfer: [bytes.buffer] })
  return bytes
}

const mistakes: [name: string, create: () => unknown, message: RegExp][] = [
  ['an array of numbers', () => [1, 2, 3], /expected .*Uint8Array/],
  ['a detached array', detached, /is detached/],
  [
    'an array with a false length',
    () => Object.defineProperty(new Uint8Array(24), 'length', { value: 5 }),
    /length is overridden/,
  ],
]

async function beginTransfer() {
  const [leader, follower] = [await openLeader(), await openTestReplica()]
  await leader.run('a')
  await leader.replica.takeSnapshot()
  return follower.replica.receiveSnapshot((leader.replica.sendSnapshot() as OutgoingSnapshot).offer)
}

/** Returns the transport of member 1, whose peer accepts any snapshot. */
async function connect() {
  recordedWarnings()
  const members = new Map([
    [1, await freeAddress()],
    [2, await freeAddress()],
  ])
  const snapshot = async () => ({ offset: 0, write: async () => {}, finish: async () => {} })
  const [sender, peer] = [
    await startMember({ id: 1, members }),
    await startMember({ id: 2, members, snapshot }),
  ]
  await expectToReach(sender, peer, 2)
  return sender.transport
}

const only = (chunk: Uint8Array) =>
  async function* () {
    yield chunk
  }
const valid = Uint8Array.of(1)

const uses: Record<string, (bytes: Uint8Array) => Promise<unknown>> = {
  'a command': async (bytes) => {
    const machine = Object.assign(new ListMachine(), { codec: { ...bytesCodec, encode: () => bytes } })
    return (await openLeader({ machine })).run('a')
  },
  'a membership change': async (bytes) => (await openLeader()).replica.proposeMembership(bytes),
  "a peer's entry": async (bytes) => (await openLeader()).replica.admit(bytes, () => expect.unreachable()),
  'the offer of a snapshot': async (bytes) => (await openTestReplica()).replica.receiveSnapshot(bytes),
  'a chunk of a received snapshot': async (bytes) => (await beginTransfer()).write(bytes),
  'a key': async (bytes) => (await createCluster([1]).open()).get(bytes),
  'a message over TCP': async (bytes) => (await connect()).send([2], [bytes]),
  'the message of a snapshot over TCP': async (bytes) =>
    (await connect()).sendSnapshot(2, bytes, 1, only(valid)),
  'a chunk of a snapshot over TCP': async (bytes) =>
    (await connect()).sendSnapshot(2, valid, bytes.length || 1, only(bytes)),
}

describe.for(mistakes)('%s', ([, create, message]) => {
  test.for(Object.entries(uses))('is refused as %s', async ([, use]) => {
    await expect(use(create() as Uint8Array)).rejects.toThrow(message)
  })
})
