/** A divergence is detected, but no vote discards a state or blocks a snapshot. */

import { json } from 'node:stream/consumers'
import { createMetrics } from 'holdfast/metrics'
import { clusterComponents } from 'holdfast-cluster'
import { Registry } from 'prom-client'
import { expect } from 'vitest'
import { MemberFailedError, StateDivergedError } from '../src/index.ts'
import type { SimpleMachine } from '../src/replica/index.ts'
import { forEachProtocol } from './engines/engine-test.ts'
import type { Put } from './puts.ts'
import { caught, TestCluster } from './test-cluster.ts'
import type { TestNode } from './test-node.ts'

/** A sum. If `hashedFrom` is given, it has a running hash from that version on, as in cluster/docs/replica.md. */
function createSum(hashedFrom?: number): SimpleMachine<Put, number> {
  let state: { sum: number; hash?: number } = { sum: 0 }
  return {
    apply({ value: { length: amount } }, { version }) {
      state.sum += amount
      if (hashedFrom && version >= hashedFrom) state.hash = ((state.hash ?? 0) * 31 + state.sum) >>> 0
      return state.sum
    },
    save: () => [Buffer.from(JSON.stringify(state))],
    async load(data) {
      state = (await json(data)) as typeof state
    },
    ...(hashedFrom && { version: hashedFrom, checksum: () => state.hash ?? 0 }),
  }
}

function expectDiverged(node: TestNode): void {
  const failure = { code: 'HOLDFAST_STATE_DIVERGED' }
  expect(node.supervisor.status).toMatchObject({ state: 'failed', failure })
  expect([node.events.at(-1)?.kind, node.failure]).toEqual(['diverged', undefined])
}

forEachProtocol((protocol, test) => {
  async function startThree() {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    const [leader, follower, other] = await cluster.ready()
    await cluster.write(follower.id)
    return { cluster, leader, follower, other }
  }

  test.for(['leader', 'follower'] as const)(
    'a diverged %s leaves service, and does not start again',
    async (role) => {
      const { cluster, other, [role]: node } = await startThree()
      node.machine.count += 100
      await cluster.write(node.id)
      await cluster.until(node.member.takeSnapshot())
      await cluster.ticks(60)
      expectDiverged(node)
      await expect(node.supervisor.call((run) => run.read(() => 0))).rejects.toThrow(MemberFailedError)
      expect([await cluster.write(other.id), node.machine.count]).toEqual([3, 102])

      await cluster.until(node.supervisor.close())
      const registry = new Registry()
      await expect(
        node.start({ observer: createMetrics({ registry, components: clusterComponents }) }),
      ).rejects.toThrow(StateDivergedError)
      const scraped = await registry.metrics()
      expect(scraped).toContain('holdfast_failed{log="node",store="member"} 1')
      expect(scraped).toMatch(/^holdfast_log_failures_total\{.*reason="corrupt".*\} 1$/m)
    },
  )

  test('keeps a diverged state in memory even if the store cannot be marked', async () => {
    const { cluster, leader, follower } = await startThree()
    follower.machine.count += 100
    await cluster.write(leader.id)
    await cluster.ticks(3)
    follower.failpoints.arm('log.commit.before', 'return(EIO)')
    await cluster.ticks(60)
    expectDiverged(follower)
    expect(follower.machine.count).toBe(102)
    await follower.restart()
  })

  test('finds a divergence under a load that never pauses', async () => {
    const { cluster, leader, follower } = await startThree()
    follower.machine.count += 100
    for (let ticks = 0; ticks < 40; ticks++) {
      void caught(leader.member.propose({ key: 'a', value: 'a' }))
      await cluster.ticks(1)
    }
    expectDiverged(follower)
  })

  test('without a majority, only reports the difference until a third member decides', async () => {
    const { cluster, leader, follower, other } = await startThree()
    other.powerOff()
    follower.machine.count += 100
    await cluster.write(leader.id)
    await cluster.ticks(100)
    for (const node of [leader, follower]) {
      expect(node.supervisor.status).toMatchObject({ state: 'ready', isStateDisputed: true })
      expect(node.count('state-disputed')).toBe(1)
    }
    await other.start()
    await cluster.ticks(60)
    expectDiverged(follower)
    for (const node of [leader, follower]) expect(node.supervisor.status.isStateDisputed).toBe(false)
  })

  test('keeps the only correct state when two members restart from lossy snapshots', async () => {
    const { cluster, leader, follower, other } = await startThree()
    for (const node of cluster.nodes.values()) {
      await cluster.write(node.id)
    }
    await cluster.ticks(5)
    for (const node of cluster.nodes.values()) {
      node.machine.save = () => [Buffer.from('[0]')]
      await cluster.until(node.member.takeSnapshot())
    }
    const snapshots = leader.disk.readdirSync('/node/snapshots')
    for (const node of [follower, other]) await node.restart()
    await cluster.ticks(150)
    expectDiverged(leader)
    expect([leader.machine.count, follower.machine.count, other.machine.count]).toEqual([4, 0, 0])
    expect(leader.disk.readdirSync('/node/snapshots')).toEqual(snapshots)
  })

  test.for([
    { name: 'without a version raises the alert', version: 1, isStateDisputed: true },
    { name: 'with a version raises no alert', version: 2, isStateDisputed: false },
  ])('adding a checksum $name, and a member can still join', async ({ version, isStateDisputed }) => {
    const cluster = new TestCluster(protocol, [1, 2, 3])
    for (const id of [1, 2, 3]) await cluster.add(id, { machine: createSum() })
    const nodes = await cluster.ready()
    for (const node of nodes) {
      await cluster.write(node.id)
      await cluster.until(node.member.takeSnapshot())
    }
    const machines = nodes.map((node) => ({ node, machine: createSum(version) }))
    for (const { node, machine } of machines) {
      await cluster.until(node.supervisor.close())
      await node.start({ machine })
      await cluster.ticks(20)
      await cluster.write(node.id)
    }
    await cluster.ticks(50)
    for (const { node, machine } of machines) {
      expect(node.supervisor.status).toMatchObject({ state: 'ready', isStateDisputed })
      expect(machine.checksum?.(undefined as never)).toBeGreaterThan(0)
    }
    await cluster.add(4, { machine: createSum(version) })
    await cluster.change(1, { kind: 'add', id: 4, address: '4' })
    expect(await cluster.write(4)).toBe(7)
  })
})
