/** Damage stays on one member, which repairs it from a peer if its vote and the end of its log are intact. */

import type { SimulatedDisk } from 'holdfast/disk'
import type { Protocol } from 'holdfast/internal'
import { createMetrics } from 'holdfast/metrics'
import { clusterComponents } from 'holdfast-cluster'
import { Registry } from 'prom-client'
import { expect } from 'vitest'
import { Path, removeTree } from '../../src/base/files/index.ts'
import { MemberDamagedError, MemberFailedError } from '../src/index.ts'
import { forEachProtocol } from './engines/engine-test.ts'
import { caught, TestCluster } from './test-cluster.ts'
import type { NodeSettings, TestNode } from './test-node.ts'

const withoutCompaction = { snapshotAfterBytes: 1e9 }

async function startThree(protocol: Protocol, settings: NodeSettings = withoutCompaction) {
  const cluster = new TestCluster(protocol, [1, 2, 3], settings)
  for (const id of [1, 2, 3]) await cluster.add(id)
  const [leader, victim, other] = await cluster.ready()
  await cluster.write(victim.id)
  return { cluster, leader, victim, other }
}

/** Fills several segments. */
async function fillLog(cluster: TestCluster, via: TestNode): Promise<void> {
  for (let count = 0; count < 8; count++) await cluster.write(via.id, 'x'.repeat(30_000))
}

function firstSegment(disk: SimulatedDisk): string {
  const names = disk.readdirSync('/node').map(({ name }) => name)
  return `/node/${names.filter((name) => name.startsWith('segment-')).sort()[0]}`
}

function corruptSnapshots(disk: SimulatedDisk, file: string): void {
  for (const { name } of disk.readdirSync('/node/snapshots'))
    disk.flipBit(`/node/snapshots/${name}/${file}`, 2)
}

const damages: Readonly<Record<string, (disk: SimulatedDisk) => void>> = {
  'a corrupt snapshot': (disk) => corruptSnapshots(disk, 'data'),
  'corrupt snapshot metadata': (disk) => corruptSnapshots(disk, 'metadata'),
  'lost snapshots': (disk) => removeTree(new Path('/node/snapshots', disk)),
  'a corrupt old segment': (disk) => disk.flipBit(firstSegment(disk), 20_000),
  'a lost old segment': (disk) => disk.unlinkSync(firstSegment(disk)),
}

async function restartWithoutSnapshots(node: TestNode, overrides?: NodeSettings): Promise<void> {
  node.powerOff()
  removeTree(new Path('/node/snapshots', node.disk))
  await node.start(overrides)
}

forEachProtocol((protocol, test) => {
  test.for(Object.keys(damages))('repairs %s under its own id', async (name) => {
    const { cluster, leader, victim, other } = await startThree(protocol)
    await fillLog(cluster, victim)
    victim.powerOff()
    damages[name]?.(victim.disk)
    await victim.start()
    await cluster.while(() => victim.count('reopened') === 0)
    await cluster.ready()
    expect(await cluster.write(victim.id)).toBe(10)
    expect([victim.count('repairing'), victim.count('repaired'), victim.failure]).toEqual([1, 1, undefined])
    expect([leader.count('failed'), other.count('failed')]).toEqual([0, 0])
    await victim.restart()
    expect(await cluster.write(victim.id)).toBe(11)
    expect(victim.count('repairing')).toBe(1)
  })

  test('survives damage to a received snapshot before it is installed', async () => {
    const { cluster, leader, victim } = await startThree(protocol, {
      snapshotAfterBytes: 1000,
      maxRetainedLogBytes: 0,
    })
    victim.powerOff()
    await fillLog(cluster, leader)
    await victim.start()
    const { disk } = victim
    disk.onCall = ({ syscall, path }) => {
      // This flush publishes the snapshot.
      if (syscall !== 'fsync' || path !== '/node/snapshots') return undefined
      disk.onCall = undefined
      corruptSnapshots(disk, 'metadata')
      return undefined
    }
    await cluster.while(() => victim.count('reopened') === 0 && victim.failure === undefined)
    expect(victim.failure).toBeUndefined()
    await cluster.ready()
    expect(await cluster.write(victim.id)).toBe(10)
  })

  test('a member that finds a corrupt entry while serving a peer steps aside, and nobody else suffers', async () => {
    const { cluster, leader, victim, other } = await startThree(protocol, {
      ...withoutCompaction,
      pieceBytes: 4096,
    })
    other.powerOff()
    await fillLog(cluster, leader)
    // Raft reads the entries on the leader, and Paxos on a follower.
    const source = protocol === 'raft' ? leader : victim
    await source.restart()
    await cluster.write(source.id)
    if (protocol === 'raft') await cluster.until(source.member.transferLeadership(source.id))
    source.disk.flipBit(firstSegment(source.disk), 20_000)
    await other.start()
    await cluster.while(() => source.count('reopened') === 0)
    await cluster.ready()
    for (const node of cluster.nodes.values()) expect(node.count('repaired')).toBe(Number(node === source))
    expect(await cluster.write(other.id)).toBe(11)
  })

  test('needs no quorum, and keeps an entry that only this member and a dead one have', async () => {
    const { cluster, leader, victim, other } = await startThree(protocol)
    const heal = cluster.network.isolate(other.id)
    expect(await cluster.write(leader.id, 'acknowledged')).toBe(2)
    leader.powerOff()
    await restartWithoutSnapshots(victim)
    heal()
    expect(await cluster.write(other.id).catch(() => cluster.write(other.id))).toBe(3)
    expect(victim.events).toContainEqual({ kind: 'repaired', peer: other.id, index: expect.any(Number) })
  })

  test('waits for a peer without serving or counting toward a quorum, and can be closed meanwhile', async () => {
    const { cluster, leader, victim, other } = await startThree(protocol)
    other.powerOff()
    const { term } = victim.store
    await restartWithoutSnapshots(victim)
    victim.intercept(({ kind, body }) => (kind === 'repair' ? undefined : body))
    await expect(cluster.write(leader.id)).rejects.toThrow()
    expect(leader.member.status.unreachable).toContain(victim.id)
    const failure = { code: 'HOLDFAST_REPLICA_MISMATCH' }
    expect(victim.supervisor.status).toMatchObject({ state: 'repairing', failure, role: 'follower', term })
    await expect(victim.supervisor.call((run) => run.read(() => 0))).rejects.toThrow(MemberFailedError)
    await cluster.until(victim.supervisor.close())
    expect(victim.events.at(-1)).toEqual({ kind: 'shutdown', reason: 'closed' })
    await victim.start()
    await cluster.while(() => victim.supervisor.status.state !== 'ready')
  })

  test('turns to another peer if the first cannot take a snapshot', async () => {
    const { cluster, victim } = await startThree(protocol)
    await fillLog(cluster, victim)
    const [first, second] = [...cluster.nodes.values()].filter((node) => node !== victim) as [
      TestNode,
      TestNode,
    ]
    first.machine.save = () => {
      throw new Error('cannot save')
    }
    victim.powerOff()
    victim.disk.unlinkSync(firstSegment(victim.disk))
    await victim.start()
    await cluster.ready()
    expect(victim.events).toContainEqual({ kind: 'repaired', peer: second.id, index: expect.any(Number) })
    expect(first.count('snapshot-failed')).toBeGreaterThan(0)
  })

  test('survives a power failure at any step of a repair', async () => {
    const { cluster, victim } = await startThree(protocol)
    await fillLog(cluster, victim)
    victim.powerOff()
    victim.disk.flipBit(firstSegment(victim.disk), 20_000)
    await victim.start()
    const images: SimulatedDisk[] = []
    victim.disk.onCall = ({ syscall }) => {
      if (syscall === 'fsync' || syscall === 'rename') images.push(victim.disk.crash())
      return undefined
    }
    await cluster.while(() => victim.count('repaired') === 0)
    expect(images.length).toBeGreaterThan(3)
    // Isolate it, because its peers would take each image after the first for a rollback.
    cluster.network.isolate(victim.id)
    const states = new Set<string>()
    for (const image of [...images]) {
      await victim.restart(image)
      states.add(victim.supervisor.status.state)
    }
    expect([...states]).toEqual(['repairing', 'no-leader'])
  })

  test('stops and says how to replace the member if the end of its log is corrupt', async () => {
    const { cluster, victim } = await startThree(protocol)
    await cluster.until(victim.supervisor.close())
    victim.disk.flipBit(firstSegment(victim.disk), 10)
    const error = await caught(victim.start())
    expect(error).toBeInstanceOf(MemberDamagedError)
    expect(String(error)).toContain(`holdfast-cluster members DIR remove ${victim.id}`)
  })

  test('a sole member stops, and changes nothing that an operator may need', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    const node = cluster.node(1)
    await cluster.write(1)
    node.powerOff()
    corruptSnapshots(node.disk, 'data')
    const before = node.disk.readdirSync('/node/snapshots')
    await expect(node.start()).rejects.toThrow(/it has no peer.*restore a backup/)
    expect(node.disk.readdirSync('/node/snapshots')).toEqual(before)
  })

  test('a repair is visible in a scrape while it runs, and afterward', async () => {
    const { cluster, victim } = await startThree(protocol)
    const registry = new Registry()
    await restartWithoutSnapshots(victim, {
      observer: createMetrics({ registry, components: clusterComponents }),
    })
    expect(await registry.metrics()).toContain('holdfast_member_repairing{log="node"} 1')
    expect(await registry.metrics()).toContain('holdfast_failed{log="node",store="member"} 1')
    await cluster.ready()
    const scraped = await registry.metrics()
    expect(scraped).toContain('holdfast_repairs_total{log="node"} 1')
    expect(scraped).not.toMatch(/^holdfast_(failed|member_repairing)\{.*\} 1$/m)
  })
})
