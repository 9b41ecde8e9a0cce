/** Mistakes and faults that would otherwise affect all members together. */
import { expect } from 'vitest'
import { epochMs } from '../../src/simulation/hosts/timeline.ts'
import { MachineSnapshotError } from '../src/replica/index.ts'
import { forEachProtocol } from './engines/engine-test.ts'
import { Puts } from './puts.ts'
import { caught, TestCluster } from './test-cluster.ts'

const yearMs = 365 * 86_400_000

forEachProtocol((protocol, test) => {
  test('a save that throws stops nobody, keeps the log, and is retried without further writes', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    const nodes = await cluster.ready()
    for (const { machine } of nodes)
      machine.save = () => {
        throw new TypeError('cannot serialize a BigInt')
      }
    for (let count = 0; count < 3; count++) await cluster.write(1, 'x'.repeat(10_000))
    await cluster.ticks(20)
    await expect(cluster.until(cluster.member(1).takeSnapshot())).rejects.toThrow(MachineSnapshotError)
    for (const node of nodes) {
      expect(node.events).toContainEqual({ kind: 'snapshot-failed', error: expect.any(MachineSnapshotError) })
      expect([node.supervisor.status.state, node.store.replicaLog.purgeBoundary.index]).toEqual(['ready', 1])
      node.machine.save = Puts.prototype.save
    }
    await cluster.while(() => nodes.some(({ store }) => store.snapshots.list()[0]?.index === 1))
  })

  test('members take their snapshots at different entries', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    const nodes = await cluster.ready()
    for (let count = 0; count < 40; count++) await cluster.write(1, 'x'.repeat(150))
    await cluster.ticks(2)
    const indexes = nodes.map(({ store }) => store.snapshots.list()[0]?.index)
    expect(indexes).not.toContain(1)
    expect(new Set(indexes).size).toBe(3)
  })

  test('a store refuses another clock, and the cluster refuses a new member with one', async () => {
    const cluster = new TestCluster(protocol, [1], { clock: 'uptime' })
    await cluster.add(1)
    const node = cluster.node(1)
    await cluster.write(1)
    node.powerOff()
    expect(String(await caught(node.start({ clock: undefined })))).toContain("Pass `clock: 'uptime'`")
    await node.start()
    const peer = await cluster.add(2, { clock: 'wall' })
    const adding = node.member.change({ kind: 'add', id: 2, address: '2' }, { timeoutMs: 2000 })
    await expect(cluster.until(adding)).rejects.toThrow('remains a learner')
    expect(node.member.status.rejected[2]).toContain('it has the clock "wall"')
    expect(peer.status.clusterId).toBeUndefined()
  })

  test("replicated time follows the majority's clock, and not a leader's that is far from it", async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    const [leader, second, third] = await cluster.ready()
    async function years(): Promise<number> {
      await cluster.ticks(10)
      await cluster.write(leader.id)
      return Math.round((leader.machine.time - epochMs) / yearMs)
    }
    leader.skewMs = 5 * yearMs
    expect(await years()).toBe(0)
    leader.skewMs = 0
    second.skewMs = yearMs
    expect(await years()).toBe(0)
    third.skewMs = yearMs
    expect(await years()).toBe(1)
  })
})
