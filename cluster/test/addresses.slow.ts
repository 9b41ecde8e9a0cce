/** Members that change their addresses, and processes that only claim an id. */

import type { SimulatedDisk } from 'holdfast/disk'
import { expect } from 'vitest'
import { forEachProtocol } from './engines/engine-test.ts'
import { Puts } from './puts.ts'
import { TestCluster } from './test-cluster.ts'
import { TestNode } from './test-node.ts'

function meetAll(cluster: TestCluster, ids: readonly number[]): Promise<void> {
  return cluster.while(() => ids.some((id) => cluster.member(id).status.unreachable.length > 0))
}

forEachProtocol((protocol, test) => {
  test('all members move, and find each other through the one address that they know', async () => {
    const ids = [1, 2, 3]
    const cluster = await TestCluster.start(protocol, ...ids)
    await cluster.write(1)
    for (const id of ids) cluster.node(id).powerOff()
    for (const id of ids)
      await cluster.node(id).start({ address: `new-${id}`, members: new Map([[1, 'new-1']]) })
    await meetAll(cluster, ids)
    expect(await cluster.write(3)).toBe(2)
    const moved = { 1: 'new-1', 2: 'new-2', 3: 'new-3' }
    expect(cluster.member(2).status).toMatchObject({ members: { 1: '1', 2: '2', 3: '3' }, moved })
    for (const id of ids) await cluster.change(2, { kind: 'update', id, address: `new-${id}` })
    expect(cluster.member(2).status).toEqual(expect.objectContaining({ members: moved, moved: {} }))
  })

  test('two members swap their addresses', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    await cluster.ready()
    for (const id of [2, 3]) cluster.node(id).powerOff()
    for (const id of [2, 3]) await cluster.node(id).start({ address: `${5 - id}` })
    await meetAll(cluster, [1, 2, 3])
    expect(await cluster.write(2)).toBe(1)
  })

  test("three members move to each other's addresses", async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    await cluster.ready()
    for (const id of [1, 2, 3]) cluster.node(id).powerOff()
    for (const id of [1, 2, 3]) await cluster.node(id).start({ address: `${(id % 3) + 1}` })
    await meetAll(cluster, [1, 2, 3])
    expect(await cluster.write(2)).toBe(1)
  })

  test('a cluster of two records a move once it has found the member', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2)
    await cluster.ready()
    cluster.node(2).powerOff()
    await cluster.node(2).start({ address: 'new' })
    await meetAll(cluster, [1, 2])
    await cluster.change(1, { kind: 'update', id: 2, address: 'new' })
    expect(cluster.member(1).status.members[2]).toBe('new')
  })

  /** Starts a second process with id 2 at `address`. It dials member 1. */
  async function startImpostor(cluster: TestCluster, disk: SimulatedDisk, address: string): Promise<void> {
    const settings = {
      protocol,
      address,
      members: new Map([[1, cluster.member(1).status.moved[1] ?? '1']]),
    }
    const impostor = new TestNode(cluster.world, 2, () => ({ ...settings, machine: new Puts() }))
    impostor.disk = disk
    cluster.nodes.set(-2, impostor)
    await impostor.start()
  }

  async function foreignDisk(): Promise<SimulatedDisk> {
    // The store ids of a test depend only on the member ids, so the same founders would derive the same id.
    const foreign = await TestCluster.start(protocol, 1, 2, 3)
    await foreign.ready()
    for (const node of foreign.nodes.values()) node.powerOff()
    return foreign.node(2).disk
  }

  test('a copy of a working member does not displace it', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2)
    await cluster.ready()
    await startImpostor(cluster, cluster.node(2).disk.crash(), 'elsewhere')
    await cluster.ticks(50)
    expect(await cluster.write(2)).toBe(1)
    expect(cluster.node(1).count('connection')).toBe(1)
  })

  test.for([
    ['of another cluster', 'elsewhere'],
    ['of another cluster', '2'],
    ['on an old copy', 'elsewhere'],
    ['on an old copy', '2'],
  ])('a process %s at address "%s" does not keep the real member out', async ([kind, address = '']) => {
    const cluster = await TestCluster.start(protocol, 1, 2)
    await cluster.ready()
    const real = cluster.node(2)
    const disk = kind === 'on an old copy' ? real.disk.crash() : await foreignDisk()
    await real.restart()
    await cluster.write(2)
    real.powerOff()
    await startImpostor(cluster, disk, address)
    await cluster.while(() => !(2 in cluster.member(1).status.rejected))
    await real.start({ address: address === '2' ? 'new' : '2' })
    await meetAll(cluster, [1, 2])
    expect(await cluster.write(2)).toBe(2)
  })

  test('a member that cannot dial is found although another process keeps claiming its id', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2)
    await cluster.ready()
    for (const id of [1, 2]) cluster.node(id).powerOff()
    await cluster.node(1).start({ address: 'new' })
    await startImpostor(cluster, await foreignDisk(), 'elsewhere')
    await cluster.while(() => !(2 in cluster.member(1).status.rejected))
    await cluster.node(2).start()
    await meetAll(cluster, [1, 2])
    expect(await cluster.write(2)).toBe(1)
  })
})
