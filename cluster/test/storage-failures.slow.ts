/** A member outlives a failed write, and ends only on a failure that needs an operator. */

import { ClosedError, CorruptionError } from 'holdfast'
import type { Protocol } from 'holdfast/internal'
import { expect } from 'vitest'
import { Path } from '../../src/base/files/index.ts'
import { MemberFailedError, MemberTimeoutError, StaleStoreError } from '../src/index.ts'
import { forEachProtocol } from './engines/engine-test.ts'
import { TestCluster } from './test-cluster.ts'
import type { TestNode } from './test-node.ts'

const frequentSnapshots = { maxRetainedLogBytes: 0, snapshotAfterBytes: 4096 }

function failFlushes(node: TestNode): void {
  node.disk.onCall = ({ syscall }) => (syscall === 'fsync' ? { kind: 'error', code: 'EIO' } : undefined)
}

function failSnapshots(node: TestNode, failing: string): void {
  node.disk.onCall = ({ syscall, path }) =>
    syscall === failing && path.includes('snapshots') ? { kind: 'error', code: 'ENOSPC' } : undefined
}

function retryDelays({ events }: TestNode): number[] {
  return events.flatMap((event) => (event.kind === 'failed' ? [event.retryMs] : []))
}

/** Returns a cluster in which one follower has just failed. */
async function withFailedFollower(protocol: Protocol) {
  const cluster = await TestCluster.start(protocol, 1, 2, 3)
  const [leader, sick, other] = await cluster.ready()
  await cluster.write(sick.id)
  failFlushes(sick)
  await cluster.write(leader.id)
  await cluster.while(() => sick.count('failed') === 0)
  return { cluster, leader, sick, other }
}

/** Returns a cluster in which one follower needs a snapshot, but fails each `syscall` that would store it. */
async function withStuckFollower(protocol: Protocol, syscall: string) {
  const cluster = new TestCluster(protocol, [1, 2, 3], frequentSnapshots)
  for (const id of [1, 2, 3]) await cluster.add(id)
  const [leader, stuck, other] = await cluster.ready()
  await cluster.write(stuck.id)
  stuck.powerOff()
  for (let count = 0; count < 30; count++) await cluster.write(leader.id, 'x'.repeat(2000))
  await stuck.start()
  failSnapshots(stuck, syscall)
  const transfers = () => leader.count('snapshot-sent') + other.count('snapshot-sent')
  return { cluster, stuck, transfers }
}

forEachProtocol((protocol, test) => {
  test.for(['mkdir', 'write', 'rename'])(
    'a member whose %s of a snapshot fails names the cause until it catches up, and its peers back off',
    async (syscall) => {
      const { cluster, stuck, transfers } = await withStuckFollower(protocol, syscall)
      await cluster.ticks(1000)
      expect.soft(stuck.supervisor.status).toMatchObject({
        state: 'catching-up',
        failure: { reason: 'no_space', message: expect.stringMatching(/peer's snapshot.*ENOSPC/) },
      })
      // A sender makes at most nine attempts in these 100 seconds. Under Paxos, both peers send.
      expect(transfers()).toBeLessThanOrEqual(protocol === 'raft' ? 9 : 18)
      stuck.disk.onCall = undefined
      await cluster.ticks(400)
      expect(stuck.supervisor.status).toMatchObject({ state: 'ready', failure: undefined })
      expect(await cluster.write(stuck.id)).toBe(32)
    },
  )

  test('a repair without room for the snapshot names that cause, and the peers back off', async () => {
    const cluster = new TestCluster(protocol, [1, 2, 3], frequentSnapshots)
    for (const id of [1, 2, 3]) await cluster.add(id)
    const [leader, stuck, other] = await cluster.ready()
    for (let count = 0; count < 30; count++) await cluster.write(stuck.id, 'x'.repeat(2000))
    await cluster.until(stuck.member.takeSnapshot())
    const snapshots = stuck.store.snapshots.list()
    stuck.powerOff()
    for (const { id } of snapshots) stuck.disk.flipBit(`/node/snapshots/${id}/data`, 50)
    await stuck.start()
    failSnapshots(stuck, 'write')
    const transfers = () => leader.count('snapshot-sent') + other.count('snapshot-sent')
    const earlier = transfers()
    await cluster.ticks(1000)
    expect
      .soft(stuck.supervisor.status)
      .toMatchObject({ state: 'repairing', failure: { reason: 'no_space' } })
    expect(transfers() - earlier).toBeLessThanOrEqual(18)
    stuck.disk.onCall = undefined
    await cluster.ready()
    expect(await cluster.write(stuck.id)).toBe(31)
  })

  test('a member that restarts with room for the snapshot does not wait for the backoff', async () => {
    const { cluster, stuck, transfers } = await withStuckFollower(protocol, 'write')
    await cluster.while(() => transfers() < (protocol === 'raft' ? 8 : 16))
    stuck.powerOff()
    stuck.disk.onCall = undefined
    await stuck.start()
    await cluster.ticks(50)
    expect(stuck.supervisor.status.state).toBe('ready')
  })

  test('a failed member reports the cause, backs off, and rejoins once its disk works', async () => {
    const { cluster, leader, sick } = await withFailedFollower(protocol)
    const failure = { code: 'HOLDFAST_WRITE_FAILED', reason: 'io', message: expect.stringContaining('EIO') }
    expect(sick.supervisor.status).toMatchObject({ state: 'failed', failure, leader: undefined })
    await expect(sick.supervisor.call((run) => run.read(() => 0))).rejects.toThrow(MemberFailedError)
    await cluster.while(() => sick.count('failed') < 8)
    expect(retryDelays(sick)).toEqual([250, 500, 1000, 2000, 4000, 8000, 10_000, 10_000])
    sick.disk.onCall = undefined
    await cluster.ready()
    expect(await cluster.write(sick.id)).toBe(3)
    expect([sick.count('reopened'), sick.count('shutdown'), sick.failure]).toEqual([1, 0, undefined])

    await cluster.ticks(300)
    failFlushes(sick)
    await cluster.write(leader.id)
    await cluster.while(() => sick.count('failed') < 9)
    expect(retryDelays(sick).at(-1)).toBe(250)
  })

  test('a failed member neither votes nor acknowledges', async () => {
    const { cluster, leader, other } = await withFailedFollower(protocol)
    // Keep the link open, so that the leader accepts the proposal before it notices the silence.
    cluster.network.inject(
      { kind: 'delay', from: other.id, delaySteps: 1e6 },
      { kind: 'delay', to: other.id, delaySteps: 1e6 },
    )
    await expect(cluster.write(leader.id)).rejects.toMatchObject({ code: 'HOLDFAST_OUTCOME_UNKNOWN' })
    expect(leader.member.status.leader).toBeUndefined()
  })

  test('the backoff keeps growing on a full disk, where the store opens but cannot append', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    const [leader, full] = await cluster.ready()
    full.inject('full disk', Number.POSITIVE_INFINITY)
    await cluster.write(leader.id, 'x'.repeat(300_000))
    await cluster.while(() => full.count('failed') < 4)
    expect(retryDelays(full)).toEqual([250, 500, 1000, 2000])
    expect(full.supervisor.status.failure?.reason).toBe('no_space')
    full.heal()
    await cluster.ready()
    expect(await cluster.write(full.id)).toBe(2)
  })

  test('corruption that is found while reopening ends the member', async () => {
    const { cluster, sick } = await withFailedFollower(protocol)
    sick.disk.onCall = undefined
    const segment = sick.disk.readdirSync('/node').find(({ name }) => name.startsWith('segment-'))?.name
    for (const offset of [10, 520, 4100]) sick.disk.flipBit(`/node/${segment}`, offset)
    await cluster.until(sick.supervisor.ended)
    expect(sick.failure).toMatchObject({
      code: 'HOLDFAST_MEMBER_DAMAGED',
      cause: expect.any(CorruptionError),
    })
    expect(sick.supervisor.status).toMatchObject({ state: 'stopped', failure: { reason: 'corrupt' } })
    expect(sick.events.at(-1)).toMatchObject({ kind: 'shutdown', reason: 'failed' })
    await expect(sick.supervisor.call((run) => run.read(() => 0))).rejects.toThrow(ClosedError)
  })

  test('a snapshot that cannot be read during a recovery does not end the member', async () => {
    const { cluster, sick } = await withFailedFollower(protocol)
    sick.disk.onCall = ({ syscall, path }) =>
      syscall === 'read' && path.includes('snapshots') ? { kind: 'error', code: 'EIO' } : undefined
    await cluster.while(() => sick.count('failed') < 3)
    expect(sick.supervisor.status).toMatchObject({ state: 'failed', failure: { reason: 'io' } })
    sick.disk.onCall = undefined
    await cluster.ready()
    expect(await cluster.write(sick.id)).toBe(3)
  })

  test('a store that was replaced by an empty one meanwhile ends the member', async () => {
    const { cluster, sick } = await withFailedFollower(protocol)
    sick.disk.onCall = undefined
    await cluster.withoutTicks(sick.member.released)
    new Path('/node', sick.disk).renameTo(new Path('/old', sick.disk))
    await cluster.until(sick.supervisor.ended)
    expect(sick.failure).toBeInstanceOf(StaleStoreError)
    expect(String(sick.failure)).toContain('this process has applied')
  })

  test('close() ends the attempts to reopen, at whichever step it is called', async () => {
    for (let steps = 0; steps < 24; steps += 2) {
      const { cluster, sick } = await withFailedFollower(protocol)
      sick.disk.onCall = undefined
      for (let step = 0; step < steps; step++) await cluster.step()
      await cluster.until(sick.supervisor.close())
      await cluster.ticks(10)
      expect(sick.events.at(-1)).toEqual({ kind: 'shutdown', reason: 'closed' })
      expect([sick.count('shutdown'), sick.supervisor.status.state]).toEqual([1, 'stopped'])
      await sick.start()
      expect(await cluster.write(sick.id)).toBe(3)
    }
  })

  test('does not reopen while the machine is busy, and close() then times out', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    const [leader, sick] = await cluster.ready()
    sick.machine.apply = () => new Promise(() => undefined) as never
    await cluster.write(leader.id)
    await cluster.ticks(2)
    failFlushes(sick)
    await cluster.write(leader.id)
    await cluster.ticks(2)
    sick.disk.onCall = undefined
    await cluster.ticks(200)
    expect([sick.supervisor.status.state, sick.count('failed')]).toEqual(['failed', 1])
    await expect(cluster.until(sick.supervisor.close())).rejects.toThrow(MemberTimeoutError)
  })

  test('a leader task is aborted by the failure, and runs again in the next term', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    const [node] = await cluster.ready()
    const signals: AbortSignal[] = []
    node.supervisor.whileLeading(({ signal }) => signals.push(signal))
    await cluster.while(() => signals.length === 0)
    node.failpoints.arm('log.commit.before', '1*return(EIO)')
    await expect(cluster.write(1)).rejects.toMatchObject({ code: 'HOLDFAST_OUTCOME_UNKNOWN' })
    await cluster.while(() => signals.length < 2)
    expect(signals.map(({ aborted }) => aborted)).toEqual([true, false])
  })
})
