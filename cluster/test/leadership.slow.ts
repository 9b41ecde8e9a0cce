/** Handovers, stalls, and the limits that hold during them. */

import { InvalidArgumentError, OverloadedError } from 'holdfast'
import { expect, vi } from 'vitest'
import { stepsPerTick } from '../../src/simulation/hosts/timeline.ts'
import { MemberTimeoutError } from '../src/index.ts'
import { NoQuorumError } from '../src/replica/index.ts'
import { forEachProtocol } from './engines/engine-test.ts'
import { caught, TestCluster } from './test-cluster.ts'

const put = { key: 'a', value: 'a' }

forEachProtocol((protocol, test) => {
  // A simulated disk cannot hang a blocking write. Paxos makes none.
  const asyncWrites = protocol === 'raft' ? { blockingWrites: false } : {}

  test('close() hands over and finishes all requests without waiting for a tick', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    const nodes = await cluster.ready()
    const [leader, follower] = nodes
    const calls = nodes.flatMap(({ member }) => [member.propose(put), member.read(() => 0)])
    await cluster.withoutTicks(Promise.all([...calls, leader.member.close()]))
    expect(await cluster.withoutTicks(follower.member.propose(put))).toBe(4)
    expect({ ...leader.member.status }).toMatchObject({
      state: 'stopped',
      role: 'follower',
      leader: undefined,
    })
  })

  test('whileLeading follows transfers with rising terms, and reports a failure', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    const [leader, next, third] = await cluster.ready()
    const { term } = leader.member.status
    const runs: { id: number; term: number; signal: AbortSignal }[] = []
    const stops = [leader, next].map(({ id, member }) =>
      member.whileLeading((lead) => runs.push({ id, ...lead })),
    )
    next.member.whileLeading(() => Promise.reject(new Error('bug')))
    await cluster.until(third.member.transferLeadership(next.id))
    await cluster.ready()
    // A Paxos term holds the round in its hundreds, and the leader below them.
    const nextTerm = protocol === 'raft' ? term + 1 : term + 100 - leader.id + next.id
    expect(runs.map((run) => [run.id, run.term, run.signal.aborted])).toEqual([
      [leader.id, term, true],
      [next.id, nextTerm, false],
    ])
    expect(next.count('task-failed')).toBe(1)
    for (const stop of stops) stop()
    await cluster.until(next.member.transferLeadership(leader.id))
    await cluster.ready()
    expect(runs.map(({ signal }) => signal.aborted)).toEqual([true, true])
    await expect(cluster.until(next.member.transferLeadership(9))).rejects.toThrow(InvalidArgumentError)
  })

  test('a leader with a hung disk steps down, and recovers with the disk', async () => {
    const cluster = new TestCluster(protocol, [1, 2, 3], asyncWrites)
    for (const id of [1, 2, 3]) await cluster.add(id)
    const [leader, follower] = await cluster.ready()
    leader.disk.onCall = ({ syscall }) => (syscall === 'write' ? { kind: 'hang' } : undefined)
    await cluster.write(follower.id)
    await cluster.ticks(25)
    // The Paxos engine hears nothing during a flush, so it does not learn of its successor.
    const state = protocol === 'raft' ? 'catching-up' : 'no-leader'
    expect(leader.member.status).toMatchObject({ role: 'follower', isStalled: true, state })
    expect(await cluster.write(follower.id)).toBe(2)
    leader.disk.onCall = undefined
    leader.disk.resume()
    await cluster.ready()
    expect(await cluster.write(leader.id)).toBe(3)
  })

  test('close() times out on a disk that hangs', async () => {
    const cluster = new TestCluster(protocol, [1], asyncWrites)
    await cluster.add(1)
    const [{ disk, member, supervisor }] = await cluster.ready()
    disk.onCall = ({ syscall }) => (syscall === 'fsync' ? { kind: 'hang' } : undefined)
    void caught(member.propose(put))
    await cluster.ticks(1)
    await expect(cluster.until(supervisor.close())).rejects.toThrow(MemberTimeoutError)
  })

  test('an isolated leader steps down, aborts its task and serves no read', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    const [leader, follower] = await cluster.ready()
    const signals: AbortSignal[] = []
    leader.supervisor.whileLeading(({ signal }) => signals.push(signal))
    await cluster.while(() => signals.length === 0)
    const { term } = leader.member.status
    cluster.network.isolate(leader.id)
    await expect(cluster.until(leader.member.read(() => 0, { timeoutMs: 3000 }))).rejects.toThrow(
      NoQuorumError,
    )
    expect(signals.map(({ aborted }) => aborted)).toEqual([true])
    expect(leader.events).toContainEqual({ kind: 'leader', leader: undefined, term })
    expect(await cluster.write(follower.id)).toBe(1)
    expect(follower.member.status.term).toBeGreaterThan(term)
  })

  test('a leader with a hung machine steps down, and all of its calls end', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    const [{ member, supervisor, machine, events }, follower] = await cluster.ready()
    vi.spyOn(machine, 'apply').mockReturnValue(new Promise(() => undefined) as never)
    await cluster.write(follower.id)
    const callAll = (options: object) =>
      Promise.all(
        [
          member.read(() => 0, options),
          member.takeSnapshot(options),
          member.transferLeadership(undefined, options),
          member.change({ kind: 'remove', id: follower.id }, options),
        ].map(caught),
      )
    const controller = new AbortController()
    const aborted = callAll({ signal: controller.signal })
    controller.abort('enough')
    expect(await aborted).toEqual(Array(4).fill('enough'))
    expect(await cluster.until(callAll({}))).toEqual([
      expect.any(NoQuorumError),
      ...Array(3).fill(expect.any(MemberTimeoutError)),
    ])
    expect(events).toContainEqual({ kind: 'step-down', reason: 'stalled', to: member.status.leader })
    await expect(cluster.until(supervisor.close())).rejects.toThrow(MemberTimeoutError)
  })

  test('reads succeed on slow links with a longer election timeout, and overload is rejected', async () => {
    const cluster = new TestCluster(protocol, [1, 2], {
      electionTimeoutMs: 5000,
      maxPendingBytes: 1024,
      timeoutMs: 60_000,
    })
    for (const id of [1, 2]) await cluster.add(id)
    // Each message takes 1.2 seconds.
    cluster.network.inject({ kind: 'delay', delaySteps: 12 * stepsPerTick })
    await cluster.write(1)
    const follower = cluster.member(3 - (cluster.member(1).status.leader ?? 0))
    const errors = await cluster.until(Promise.all([1, 2, 3, 4].map(() => caught(follower.read(() => 0)))))
    expect(errors).toEqual([undefined, undefined, undefined, expect.any(OverloadedError)])
  })

  test('a follower that receives heartbeats but cannot answer them is not ready', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    const [leader, follower] = await cluster.ready()
    cluster.network.inject({ kind: 'delay', from: follower.id, delaySteps: 1e6 })
    await cluster.ticks(30)
    // A Paxos session ends on both sides, and the follower forgets its leader with it.
    const known = protocol === 'raft' ? leader.id : undefined
    expect(follower.member.status).toMatchObject({ state: 'no-leader', leader: known })
    cluster.network.heal()
    await cluster.ready()
  })

  test('a leader whose followers are all stalled is not ready', async () => {
    const cluster = new TestCluster(protocol, [1, 2, 3], asyncWrites)
    for (const id of [1, 2, 3]) await cluster.add(id)
    const [leader, ...followers] = await cluster.ready()
    for (const { disk } of followers)
      disk.onCall = ({ syscall }) => (syscall === 'write' ? { kind: 'hang' } : undefined)
    void caught(leader.member.propose({ key: 'a', value: 'a' }))
    await cluster.ticks(25)
    expect(leader.member.status).toMatchObject({ role: 'leader', state: 'catching-up' })
  })
})
