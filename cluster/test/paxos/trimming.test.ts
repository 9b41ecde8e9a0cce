/** Every member trims its own log, without the engine. */
import { expect } from 'vitest'
import { paxosTest as test } from '../engines/engine-test.ts'
import { TestCluster } from '../test-cluster.ts'
import { fill, filterControl, startThree } from './three-members.ts'

const snapshotAfterBytes = 3000

test('trims past a dead member, which returns through a snapshot and votes again', async () => {
  const { cluster, leader, follower, other } = await startThree({ snapshotAfterBytes })
  const { lastIndex } = other.store.replicaLog
  other.powerOff()
  await fill(cluster, leader, 14)
  for (const { store } of [leader, follower])
    expect(store.replicaLog.purgeBoundary.index).toBeGreaterThan(lastIndex)
  await other.start()
  await cluster.ready()
  expect(other.count('snapshot-installed')).toBe(1)
  leader.powerOff()
  expect(await cluster.write(other.id)).toBe(16)
})

test('a reachable member that copies nothing holds back trimming only up to the limit', async () => {
  const cluster = new TestCluster('paxos', [1], { snapshotAfterBytes, maxRetainedLogBytes: 15_000 })
  await cluster.add(1)
  await cluster.add(2)
  const [leader, learner] = [cluster.node(1), cluster.node(2)]
  let mayCopy = false
  filterControl(learner, (message) => mayCopy || message.kind !== 'fetch' || message.from === 0)
  const added = leader.member.change({ kind: 'add', id: 2, address: '2' }, { timeoutMs: 100_000 })
  await cluster.while(() => learner.count('snapshot-installed') === 0)
  await fill(cluster, leader, 14)
  expect(leader.store.replicaLog.purgeBoundary.index).toBe(1)
  await fill(cluster, leader, 16)
  expect(leader.store.replicaLog.purgeBoundary.index).toBeGreaterThan(1)
  mayCopy = true
  await cluster.until(added)
  expect([await cluster.write(2), learner.count('snapshot-installed')]).toEqual([31, 2])
})

test('recovers from the older snapshot after a trim, if the newer one is corrupt', async () => {
  const cluster = new TestCluster('paxos', [1], { snapshotAfterBytes })
  await cluster.add(1)
  const node = cluster.node(1)
  await fill(cluster, node, 14)
  await cluster.ticks(5)
  const [newer] = node.store.snapshots.list()
  expect(node.store.replicaLog.purgeBoundary.index).toBeGreaterThan(1)
  node.powerOff()
  node.disk.flipBit(`/node/snapshots/${newer?.id}/data`, 1, 0)
  await node.start()
  expect(await cluster.write(1)).toBe(15)
})
