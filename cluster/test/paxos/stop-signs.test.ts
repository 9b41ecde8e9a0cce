/** The ends of configurations. */
import assert from 'node:assert/strict'
import { bytesCodec } from 'holdfast'
import { PaxosStorage } from 'holdfast/paxos'
import { expect } from 'vitest'
import { reduceMembership } from '../../src/context/membership.ts'
import { MemberRemovedError } from '../../src/index.ts'
import { ControlState, decodeControlRecord } from '../../src/replica/control-state.ts'
import { paxosLog } from '../../src/replica/index.ts'
import { paxosTest as test } from '../engines/engine-test.ts'
import { caught, TestCluster } from '../test-cluster.ts'
import type { TestNode } from '../test-node.ts'
import { startThree, storageOf } from './three-members.ts'

const configurationOf = (node: TestNode) => storageOf(node).getPromise()?.configId
const hasStopSign = (node: TestNode) => storageOf(node).getStopsign() !== undefined

test('a proposal behind a stop sign moves to the next configuration, which keeps the leader', async () => {
  const { cluster, leader, follower, other } = await startThree()
  const removed = leader.member.change({ kind: 'remove', id: other.id })
  await cluster.while(() => !hasStopSign(leader))
  const written = [leader, follower].map(({ member }) => member.propose({ key: 'a', value: 'a' }))
  expect((await cluster.until(Promise.all(written))).toSorted()).toEqual([2, 3])
  await cluster.until(removed)
  await cluster.change(follower.id, { kind: 'remove', id: other.id })
  expect([configurationOf(follower), follower.member.status.leader]).toEqual([2, leader.id])
})

test('requests behind the stop sign that removes their member fail without a timeout', async () => {
  const { cluster, leader, other } = await startThree({ timeoutMs: 1e9 })
  const changed = leader.member.change({ kind: 'remove', id: other.id })
  await cluster.while(() => !hasStopSign(leader))
  const requests = [other.member.propose({ key: 'a', value: 'a' }), other.member.read(() => 0)]
  expect(await cluster.until(Promise.all(requests.map(caught)))).toMatchObject([
    { code: 'HOLDFAST_OUTCOME_UNKNOWN' },
    { cause: expect.any(MemberRemovedError) },
  ])
  await cluster.until(changed)
})

test('decides a stop sign that every member accepted before a power failure', async () => {
  const { cluster, leader, follower, other } = await startThree()
  const nodes = [leader, follower, other]
  // The leader never learns that its followers have accepted the stop sign.
  for (const node of [follower, other]) node.intercept(({ body }) => (hasStopSign(node) ? undefined : body))
  void caught(leader.member.change({ kind: 'remove', id: other.id }))
  await cluster.while(() => !nodes.every(hasStopSign))
  await cluster.ticks(1)
  for (const node of nodes) node.powerOff()
  for (const node of nodes) await node.start()
  expect(nodes.map(configurationOf)).toEqual([1, 1, 1])
  expect(await cluster.write(follower.id)).toBe(2)
  expect(other.id in follower.member.status.members).toBe(false)
  await cluster.while(() => other.member.status.state !== 'removed')
})

test('a voter that missed a stop sign learns of it without a leader, and completes the quorum', async () => {
  const cluster = await TestCluster.start('paxos', 1, 2, 3, 4)
  const [leader, informed, unaware, removed = assert.fail('there are four')] = await cluster.ready()
  cluster.network.isolate(unaware.id)
  await cluster.change(informed.id, { kind: 'remove', id: removed.id })
  for (const node of [leader, removed]) node.powerOff()
  expect([informed, unaware].map(configurationOf)).toEqual([2, 1])
  cluster.network.heal()
  expect(await cluster.write(unaware.id)).toBe(1)
})

/** Crashes `node`, and rewrites its store as if empty entries had filled its log through `index`. */
async function skipTo(node: TestNode, index: number): Promise<void> {
  const snapshot = node.store.snapshots.list()[0] ?? assert.fail('it has a snapshot')
  const record = decodeControlRecord(snapshot.control ?? new Uint8Array(), 'log')
  node.powerOff()
  using storage = PaxosStorage.open('/node', { fileSystem: node.disk, entryCodec: bytesCodec })
  const settings = { ...record, name: 'log', initialMembership: undefined, reduceMembership }
  const control = new ControlState(settings, { ...record, position: { ...record.position, index } })
  await storage.snapshots.write({ index, term: 0, control: control.encode() }, node.machine.save())
  paxosLog(storage).install({ index, term: 0 })
}

test('renews its configuration to continue past index 2^32, which does not fit the engine', async () => {
  const { cluster, leader, follower, other } = await startThree()
  const nodes = [leader, follower, other]
  for (const { member } of nodes) await cluster.until(member.takeSnapshot())
  for (const node of nodes) await skipTo(node, 2 ** 32 - 10)
  for (const node of [leader, follower]) await node.start()
  for (let count = 2; count < 15; count++) expect(await cluster.write(follower.id)).toBe(count)
  await other.start()
  expect(await cluster.write(other.id)).toBe(15)
  expect(other.member.status.applied).toBeGreaterThan(2 ** 32)
  expect(nodes.map(configurationOf)).toEqual([2, 2, 2])
})
