/** Membership changes, and the catch-up of new members. */
import { EventEmitter, once } from 'node:events'
import { InvalidArgumentError } from 'holdfast'
import { expect, vi } from 'vitest'
import { MemberRemovedError, MemberTimeoutError, QuorumLossError } from '../src/index.ts'
import { engineTest, forEachProtocol } from './engines/engine-test.ts'
import { caught, TestCluster } from './test-cluster.ts'

forEachProtocol((protocol, test) => {
  test('a member at a mistyped address stays a learner until the address is corrected', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    // If it dialed the cluster, it would be found in spite of the mistake.
    await cluster.add(2, { members: new Map() })
    await expect(cluster.change(1, { kind: 'add', id: 2, address: 'typo' })).rejects.toThrow(
      MemberTimeoutError,
    )
    expect(cluster.member(1).status).toMatchObject({ state: 'ready', learners: [2], unreachable: [2] })
    for (const change of [
      { kind: 'add', id: 2, address: '2' },
      { kind: 'update', id: 2, address: '1' },
      { kind: 'update', id: 3, address: '3' },
      { kind: 'remove', id: 1 },
    ] as const)
      await expect(cluster.change(1, change)).rejects.toThrow(InvalidArgumentError)
    await cluster.change(1, { kind: 'update', id: 2, address: '2' })
    await cluster.ready()
    expect(await cluster.write(2)).toBe(1)
  })

  test('rejects changes that need a member that has only just gone silent', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    const [leader, healthy, silent] = await cluster.ready()
    cluster.network.inject({ kind: 'delay', from: silent.id, delaySteps: 1e6 })
    await expect(cluster.change(leader.id, { kind: 'remove', id: healthy.id })).rejects.toThrow(
      QuorumLossError,
    )
    await expect(cluster.change(leader.id, { kind: 'update', id: healthy.id, address: 'x' })).rejects.toThrow(
      QuorumLossError,
    )
    await cluster.change(healthy.id, { kind: 'remove', id: silent.id })
    expect(await cluster.write(leader.id)).toBe(1)
  })

  test('rejects the second of two concurrent removals that together lose the quorum', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3, 4)
    const [leader, ...others] = await cluster.ready()
    others.pop()?.powerOff()
    const errors = await cluster.until(
      Promise.all(others.map(({ id }) => caught(leader.member.change({ kind: 'remove', id })))),
    )
    expect(errors).toEqual([undefined, expect.any(QuorumLossError)])
    expect(await cluster.write(leader.id)).toBe(1)
  })

  test("a leader's removal of itself survives a power failure of both members", async () => {
    const cluster = await TestCluster.start(protocol, 1, 2)
    const [leader, follower] = await cluster.ready()
    await cluster.change(leader.id, { kind: 'remove', id: leader.id })
    expect([leader.member.status.state, leader.failure]).toEqual(['removed', undefined])
    await follower.restart()
    await expect(leader.restart()).rejects.toThrow(MemberRemovedError)
    expect(await cluster.write(follower.id)).toBe(1)
  })

  test('a moved member and a follower that missed the commit of the move form a quorum', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    const [leader, moved, behind] = await cluster.ready()
    moved.powerOff()
    await moved.start({ address: 'new' })
    await cluster.ticks(5)
    // A change begins with a read, which is a log entry under Paxos.
    const index = leader.store.replicaLog.lastIndex + (protocol === 'raft' ? 1 : 2)
    const updated = leader.member.change({ kind: 'update', id: moved.id, address: 'new' })
    while (behind.store.replicaLog.lastIndex < index) await cluster.deliver()
    cluster.network.inject({ kind: 'drop', from: leader.id, to: behind.id })
    await cluster.until(updated)
    leader.powerOff()
    expect(await cluster.write(behind.id)).toBe(1)
  })

  test('a new member may take the address of a removed member, but of no other', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    const [leader, dead] = await cluster.ready()
    const change = { kind: 'add', id: 4, address: `${dead.id}` } as const
    dead.powerOff()
    await expect(cluster.change(leader.id, change)).rejects.toThrow(InvalidArgumentError)
    await cluster.change(leader.id, { kind: 'remove', id: dead.id })
    await cluster.add(4, { address: change.address })
    await cluster.change(leader.id, change)
    expect(await cluster.write(4)).toBe(1)
  })

  test('a member that was removed while it was down finds out and stops', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    const [leader, removed] = await cluster.ready()
    removed.powerOff()
    await cluster.change(leader.id, { kind: 'remove', id: removed.id })
    await removed.start()
    await cluster.ticks(10)
    expect(removed.events.at(-1)).toEqual({ kind: 'shutdown', reason: 'removed' })
  })

  test.each<readonly [number, number]>([
    [1_000_000, 1],
    // A Paxos learner keeps copying while it loads. `paxos/trimming.test.ts` has one that cannot.
    ...(protocol === 'raft' ? [[20_000, 2] as const] : []),
  ])(
    'with %i bytes of retention, a slow learner needs %i snapshots',
    async (maxRetainedLogBytes, installs) => {
      const cluster = new TestCluster(protocol, [1], { maxRetainedLogBytes })
      const leader = await cluster.add(1)
      await cluster.add(2)
      const [machine, gate] = [cluster.machine(2), new EventEmitter()]
      vi.spyOn(machine, 'load').mockImplementationOnce(async (data) => {
        await once(gate, 'open')
        await machine.load(data)
      })
      const added = leader.change({ kind: 'add', id: 2, address: '2' }, { timeoutMs: 100_000 })
      await cluster.while(() => !cluster.member(2).status.isStalled)
      for (let count = 0; count < 80; count++) {
        await cluster.write(1, 'x'.repeat(1000))
        await cluster.ticks(1)
      }
      gate.emit('open')
      await cluster.until(added)
      await cluster.until(cluster.member(2).read(() => undefined))
      expect([machine.count, cluster.node(2).count('snapshot-installed')]).toEqual([80, installs])
      for (let count = 0; count < 30; count++) await cluster.write(1, 'x'.repeat(1000))
      await cluster.ticks(30)
      for (const { store } of cluster.nodes.values()) {
        expect(store.replicaLog.purgeBoundary.index).toBeGreaterThan(80)
        expect(store.snapshots.list().length).toBeLessThanOrEqual(2)
      }
    },
  )

  test('keeps the log for a learner that goes silent while it loads its snapshot', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    const { store } = cluster.node(1)
    await cluster.add(2)
    const machine = cluster.machine(2)
    // To its peers, a `load` that blocks the event loop looks like a partition.
    const load = vi.spyOn(machine, 'load').mockImplementationOnce((data) => {
      cluster.network.isolate(2)
      return machine.load(data)
    })
    const fill = async (): Promise<void> => {
      await cluster.while(() => cluster.member(1).status.unreachable.length === 0)
      for (let count = 0; count < 40; count++) await cluster.write(1, 'x'.repeat(1000))
    }
    const added = cluster.member(1).change({ kind: 'add', id: 2, address: '2' }, { timeoutMs: 100_000 })
    await cluster.while(() => load.mock.calls.length === 0)
    await fill()
    cluster.network.heal()
    await cluster.until(added)
    expect(cluster.node(2).count('snapshot-installed')).toBe(1)

    // Once it has caught up, an absent member no longer holds the log back.
    await cluster.add(3)
    await cluster.change(1, { kind: 'add', id: 3, address: '3' })
    cluster.node(2).powerOff()
    const { applied } = cluster.member(1).status
    await fill()
    expect(store.replicaLog.purgeBoundary.index).toBeGreaterThan(applied)
  })

  test('replaces a corrupt snapshot after one failed transfer', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    const { member, disk, store, events } = cluster.node(1)
    await cluster.write(1)
    await caught(cluster.until(member.change({ kind: 'add', id: 2, address: '2' }, { timeoutMs: 1000 })))
    await cluster.until(member.takeSnapshot())
    disk.flipBit(`/node/snapshots/${store.snapshots.list()[0]?.id}/data`, 1, 0)
    await cluster.add(2)
    await cluster.ready()
    expect(events.filter(({ kind }) => kind === 'snapshot-sent').map((event) => 'error' in event)).toEqual([
      true,
      false,
    ])
    expect(cluster.machine(2).count).toBe(1)
  })

  test('catches up from a leader outside its member list, even after a silent period', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    await cluster.ready()
    await cluster.add(2, { members: new Map() })
    const added = cluster.member(1).change({ kind: 'add', id: 2, address: '2' })
    while (cluster.member(2).status.clusterId === undefined) await cluster.deliver()
    cluster.network.inject({ kind: 'delay', delaySteps: 1e6 })
    await cluster.ticks(30)
    cluster.network.heal()
    await cluster.until(added)
    expect(await cluster.write(2)).toBe(1)
  })
})

// Raft only: a Paxos leader stores a decided stop sign before it announces it.
engineTest(
  'a founder that has applied its removal still votes after a restart, until dismissed',
  async () => {
    const cluster = new TestCluster('raft', [1, 2], { address: undefined })
    for (const id of [1, 2]) await cluster.add(id)
    const [leader, removed] = await cluster.ready()
    const index = leader.store.replicaLog.lastIndex + 1
    void caught(leader.member.change({ kind: 'remove', id: removed.id }))
    while (leader.store.replicaLog.lastIndex < index) await cluster.deliver()
    // The leader announces the commit, but loses power before it has stored it.
    leader.disk.onCall = ({ syscall }) => (syscall === 'write' ? { kind: 'hang' } : undefined)
    await cluster.while(() => removed.id in removed.member.status.members)
    for (const node of [leader, removed]) node.powerOff()
    for (const node of [leader, removed]) await node.start()
    expect(Object.keys(leader.member.status.members).length).toBe(2)
    expect(await cluster.write(leader.id)).toBe(1)
    await cluster.while(() => removed.member.status.state !== 'removed')
  },
)

// Raft only: without a leader, a Paxos voter learns only of changes of the voters (see `paxos/stop-signs`).
engineTest('a voter that missed the commit of a change learns of it without a leader', async () => {
  const cluster = await TestCluster.start('raft', 1, 2, 3, 4, 5)
  const [leader, informed, unaware, ...others] = await cluster.ready()
  const index = leader.store.replicaLog.lastIndex + 1
  void caught(leader.member.change({ kind: 'add', id: 6, address: '6' }))
  while (unaware.store.replicaLog.lastIndex < index) await cluster.deliver()
  cluster.network.isolate(unaware.id)
  await cluster.while(() => !(6 in informed.member.status.members))
  for (const node of [leader, ...others]) node.powerOff()
  expect(unaware.member.status.learners).toEqual([])
  cluster.network.heal()
  await cluster.ticks(30)
  expect(unaware.member.status).toMatchObject({ leader: undefined, learners: [6] })
})
