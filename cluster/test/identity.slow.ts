/** Bootstrap, and the detection of foreign, emptied and rolled-back stores. */

import { IdentityMismatchError } from 'holdfast'
import { SimulatedDisk } from 'holdfast/disk'
import { expect } from 'vitest'
import { StaleStoreError } from '../src/index.ts'
import { NotCommittedError } from '../src/replica/index.ts'
import { bothEnginesTest, forEachProtocol } from './engines/engine-test.ts'
import { addressesOf, caught, TestCluster } from './test-cluster.ts'

forEachProtocol((protocol, test) => {
  const otherProtocol = protocol === 'raft' ? 'paxos' : 'raft'

  test('rejects a store of the other protocol, and leaves it intact', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    const node = cluster.node(1)
    await cluster.write(1)
    node.powerOff()
    const error = await caught(node.start({ protocol: otherProtocol }))
    expect(error).toBeInstanceOf(IdentityMismatchError)
    expect(String(error)).toMatch(new RegExp(`for ${otherProtocol}: it belongs to a ${protocol} node`, 'i'))
    await node.start()
    expect(await cluster.write(1)).toBe(2)
  })

  test('founds a cluster only once all founders agree on the list', async () => {
    const cluster = new TestCluster(protocol, [1, 2, 3])
    for (const id of [1, 2]) await cluster.add(id)
    await cluster.add(3, { members: addressesOf(1, 3) })
    await expect(cluster.write(1)).rejects.toThrow(NotCommittedError)
    expect(cluster.member(1).status).toMatchObject({ state: 'no-leader', clusterId: undefined })
    expect(cluster.member(1).status.rejected[3]).toContain('lists the founders [1=1,3=3]')
    await expect(cluster.node(3).restart()).rejects.toThrow('Cannot change `members` during bootstrap')
    await cluster.node(3).restart(new SimulatedDisk())
    const [first, ...others] = (await cluster.ready()).map(({ member }) => member.status.clusterId)
    expect(others).toEqual([first, first])
    expect(first).toMatch(/^[0-9a-f]{16}$/)
  })

  test('completes the bootstrap after a crash at any step', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2)
    for (let steps = 0; steps < 6; steps++) {
      for (const node of cluster.nodes.values()) node.powerOff(new SimulatedDisk())
      for (const node of cluster.nodes.values()) await node.start()
      for (let step = 0; step < steps; step++) await cluster.deliver()
      await cluster.node(2).restart()
      expect(await cluster.write(2)).toBe(1)
    }
  })

  test('never merges two clusters of the same name', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    await cluster.add(2, { members: addressesOf(2) })
    for (const id of [1, 2]) await cluster.write(id)
    await expect(cluster.change(1, { kind: 'add', id: 2, address: '2' })).rejects.toThrow('remains a learner')
    expect(cluster.member(1).status.rejected[2]).toContain('it belongs to cluster')
    for (const id of [1, 2]) expect(await cluster.write(id)).toBe(2)
  })

  test('two emptied founders form no second cluster, and the third does not accept them', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    await cluster.ready()
    cluster.network.isolate(1)
    for (const id of [2, 3]) cluster.node(id).powerOff(new SimulatedDisk())
    for (const id of [2, 3]) await cluster.node(id).start()
    await expect(cluster.write(2)).rejects.toThrow(NotCommittedError)
    cluster.network.heal()
    await cluster.ticks(10)
    for (const id of [2, 3]) {
      expect(cluster.member(id).status.clusterId).toBeUndefined()
      expect(cluster.member(id).status.rejected[1]).toContain("this member's store is stale")
      expect(cluster.member(1).status.rejected[id]).toContain('its store is stale')
    }
  })

  test('an emptied sole founder listens for the members that it added', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    await cluster.add(2)
    await cluster.change(1, { kind: 'add', id: 2, address: '2' })
    cluster.node(1).powerOff(new SimulatedDisk())
    await cluster.node(1).start()
    await expect(cluster.write(1)).rejects.toThrow(NotCommittedError)
    expect(cluster.node(1).failure).toBeInstanceOf(StaleStoreError)
  })

  test('rejects a copy from before a restart for good, however often the copy has started', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    const [leader, copied, witness] = await cluster.ready()
    const copy = copied.disk.crash()
    await copied.restart()
    await cluster.ticks(10)
    for (const node of [leader, witness]) node.powerOff()
    await copied.restart(copy)
    await copied.restart()
    for (const node of [leader, witness]) await node.start()
    await cluster.ticks(10)
    expect(String(copied.failure)).toContain("a copy taken before the member's run 2")
    for (const node of [leader, witness]) node.powerOff()
    expect(await caught(copied.restart())).toBeInstanceOf(StaleStoreError)
  })

  test('rejects a copy of a running member that lacks one acknowledged entry', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2)
    const [leader, copied] = await cluster.ready()
    const copy = copied.disk.crash()
    const { lastIndex } = copied.store.replicaLog
    await cluster.withoutTicks(leader.member.propose({ key: 'a', value: 'a' }))
    // OmniPaxos does not reveal acknowledgements, so the evidence is the position that a peer announces.
    if (protocol === 'paxos') await cluster.ticks(2)
    await copied.restart(copy)
    await cluster.ticks(10)
    expect(copied.member.status.rejected[leader.id]).toContain(
      `its log reached index ${lastIndex + 1}, but now ends at ${lastIndex}`,
    )
  })

  test('ignores malformed messages, and delayed ones from an earlier run', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2)
    cluster.network.inject({ kind: 'duplicate', delaySteps: 30 })
    for (const id of [1, 2, 1]) {
      await cluster.write(id)
      await cluster.node(id).restart()
      for (const text of ['', '\0', '\x02runid!null', '\x02runid!{"runIds":[]}', '\x09runid!'])
        cluster.member(id).message(3 - id, Buffer.from(text))
    }
    expect(await cluster.write(1)).toBe(4)
  })

  test('does not mistake a delayed bootstrap report for an emptied store', async () => {
    const cluster = new TestCluster(protocol, [1, 2, 3])
    cluster.network.inject({ kind: 'delay', from: 3, to: 1, delaySteps: 40 })
    for (const id of [1, 3]) await cluster.add(id)
    await cluster.ticks(20)
    await cluster.add(2)
    await cluster.ticks(20)
    expect(cluster.node(1).count('cluster-joined')).toBe(1)
    expect(cluster.node(1).count('peer-rejected')).toBe(0)
  })

  test('a short election timeout leaves peers time to redial an emptied sole founder', async () => {
    const cluster = new TestCluster(protocol, [1], { electionTimeoutMs: 300 })
    for (const id of [1, 2]) await cluster.add(id)
    await cluster.change(1, { kind: 'add', id: 2, address: '2' })
    cluster.network.isolate(1)
    await cluster.node(1).restart(new SimulatedDisk())
    await cluster.ticks(5)
    cluster.network.heal()
    await cluster.ticks(10)
    expect(cluster.node(1).failure).toBeInstanceOf(StaleStoreError)
  })
})

bothEnginesTest.for([
  ['raft', 'paxos'],
  ['paxos', 'raft'],
] as const)('a %s cluster rejects a %s peer, and both say why', async ([protocol, other]) => {
  const cluster = await TestCluster.start(protocol, 1)
  const { member } = cluster.node(1)
  const peer = await cluster.add(2, { protocol: other })
  await expect(
    cluster.until(member.change({ kind: 'add', id: 2, address: '2' }, { timeoutMs: 2000 })),
  ).rejects.toThrow('remains a learner')
  expect(member.status.rejected[2]).toContain(`it runs ${other}, but this member runs ${protocol}`)
  expect(peer.status.rejected[1]).toContain(`it runs ${protocol}, but this member runs ${other}`)
  expect(peer.status.clusterId).toBeUndefined()
  expect(await cluster.write(1)).toBe(1)
})
