/** What a member does when peers report that its store is stale, or that it was removed. */

import { SimulatedDisk } from 'holdfast/disk'
import type { Protocol } from 'holdfast/internal'
import { expect } from 'vitest'
import { MemberRemovedError } from '../src/index.ts'
import { NotCommittedError } from '../src/replica/index.ts'
import { forEachProtocol } from './engines/engine-test.ts'
import { Puts } from './puts.ts'
import { addressesOf, caught, TestCluster } from './test-cluster.ts'
import { TestNode } from './test-node.ts'

/** Runs copies of all volumes on another network. Returns them as they are after `exercise`. */
async function runDrill(
  production: TestCluster,
  protocol: Protocol,
  exercise: (drill: TestCluster) => Promise<unknown>,
): Promise<(id: number) => SimulatedDisk> {
  const drill = new TestCluster(protocol, [1, 2, 3])
  for (const { id, disk } of production.nodes.values()) {
    await drill.add(id)
    // Use up some random numbers, so that the drill does not repeat the run ids of production.
    await drill.node(id).restart()
    drill.node(id).powerOff(disk.crash())
  }
  for (const node of drill.nodes.values()) await node.start()
  await drill.ready()
  await exercise(drill)
  await drill.ticks(10)
  for (const node of drill.nodes.values()) node.powerOff()
  return (id) => drill.node(id).disk
}

async function writeMany(cluster: TestCluster, count: number): Promise<void> {
  for (let written = 0; written < count; written++) await cluster.write(1)
  await cluster.ticks(10)
}

forEachProtocol((protocol, test) => {
  async function start(): Promise<TestCluster> {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    await cluster.ready()
    await cluster.ticks(10)
    return cluster
  }

  test.for(['restarted', 'written'])(
    'the majority ignores a volume from a drill, if production has %s since',
    async (progress) => {
      const cluster = await start()
      const drilled = await runDrill(cluster, protocol, (drill) => writeMany(drill, 10))
      if (progress === 'restarted') for (const node of cluster.nodes.values()) await node.restart()
      await writeMany(cluster, 1)
      const right = cluster.node(3).disk.crash()
      await cluster.node(3).restart(drilled(3))
      await cluster.ticks(30)
      expect(await cluster.write(1)).toBe(2)
      expect(cluster.member(1).status.rejected[3]).toContain('different histories')
      expect(cluster.member(3).status.state).toBe('no-leader')
      await cluster.node(3).restart(right)
      expect(await cluster.write(3)).toBe(3)
    },
  )

  test('a witness that cannot be refuted suspends the others until its right volume is back', async () => {
    const cluster = await start()
    const drilled = await runDrill(cluster, protocol, (drill) => writeMany(drill, 1))
    const right = cluster.node(3).disk.crash()
    await cluster.node(3).restart(drilled(3))
    await cluster.ticks(30)
    cluster.node(3).powerOff(right)
    await cluster.ticks(30)
    await expect(cluster.write(1)).rejects.toThrow(NotCommittedError)
    expect(cluster.member(1).status.rejected[3]).toContain('holdfast-cluster reinstate')
    await cluster.node(3).start()
    await cluster.ready()
    expect(await cluster.write(1)).toBe(1)
  })

  test('a rolled-back member does not vote after its only witness has gone', async () => {
    const cluster = await start()
    const [witness, copied, unaware] = await cluster.ready()
    const copy = copied.disk.crash()
    unaware.powerOff()
    await copied.restart()
    await cluster.write(witness.id)
    await copied.restart(copy)
    await cluster.ticks(10)
    witness.powerOff()
    await copied.restart()
    await unaware.start()
    await expect(cluster.write(unaware.id)).rejects.toThrow(NotCommittedError)
    await witness.start()
    expect(await cluster.write(unaware.id)).toBe(2)
    expect(copied.member.status.state).toBe('no-leader')
  })

  test('a removal in a drill does not retire the member in production', async () => {
    const cluster = await start()
    const drilled = await runDrill(cluster, protocol, (drill) => drill.change(3, { kind: 'remove', id: 1 }))
    const right = cluster.node(3).disk.crash()
    await cluster.node(3).restart(drilled(3))
    await cluster.ticks(30)
    await cluster.node(3).restart(right)
    await cluster.ready()
    expect(await cluster.write(1)).toBe(1)
  })

  test('a member that only a drill has added leaves no mark', async () => {
    const cluster = await start()
    const drilled = await runDrill(cluster, protocol, async (drill) => {
      await drill.add(4)
      await drill.change(1, { kind: 'add', id: 4, address: '4' })
    })
    await cluster.add(4)
    await cluster.node(4).restart(drilled(4))
    await cluster.while(() => !(4 in cluster.member(1).status.rejected))
    await cluster.ticks(10)
    cluster.node(4).powerOff()
    expect(await cluster.write(1)).toBe(1)
  })

  test('members of another cluster do not retire a founder whose address they still dial', async () => {
    const old = await start()
    for (const node of old.nodes.values()) node.powerOff()
    const members = new Map([...addressesOf(1), [2, 'new-2'], [3, 'new-3']])
    for (const id of [2, 3]) await old.node(id).start()
    old.node(1).disk = new SimulatedDisk()
    await old.node(1).start({ members })
    await old.while(() => Object.keys(old.member(1).status.rejected).length < 2)
    for (const id of [2, 3]) {
      const settings = { protocol, members, address: `new-${id}` }
      const founder = new TestNode(old.world, id, () => ({ ...settings, machine: new Puts() }))
      old.nodes.set(-id, founder)
      await founder.start()
    }
    await old.while(() => old.member(1).status.state !== 'ready')
    expect(old.member(1).status.clusterId).not.toBe(old.member(2).status.clusterId)
  })

  test.for(['an empty store', 'a copy from before it had peers'])(
    'a removed sole founder that starts on %s stops',
    async (store) => {
      const cluster = new TestCluster(protocol, [1], { create: 'if-cluster-is-new' })
      await cluster.add(1)
      await cluster.write(1)
      const founder = cluster.node(1)
      const disk = store === 'an empty store' ? new SimulatedDisk() : founder.disk.crash()
      for (const id of [2, 3]) {
        await cluster.add(id)
        await cluster.change(1, { kind: 'add', id, address: `${id}` })
      }
      await cluster.change(2, { kind: 'remove', id: 1 })
      founder.powerOff(disk)
      for (const id of [2, 3]) await cluster.node(id).restart()
      await cluster.ticks(50)
      await founder.start()
      await cluster.ticks(30)
      expect(founder.member.status.state).toBe('removed')
      expect(founder.count('cluster-joined')).toBe(1)
      expect(await caught(founder.restart())).toBeInstanceOf(MemberRemovedError)
      expect(await cluster.write(2)).toBe(2)
    },
  )
})
