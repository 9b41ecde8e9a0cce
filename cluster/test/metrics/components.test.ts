/** The metrics of replicas and members, together with those of their stores. */
import { FailpointRegistry } from 'holdfast/failpoints'
import { FileStateMachine, LmdbStateMachine } from 'holdfast/kv'
import { createMetrics } from 'holdfast/metrics'
import { RaftStorage } from 'holdfast/raft'
import { clusterComponents, type MemberStats } from 'holdfast-cluster'
import { Replica, raftLog } from 'holdfast-cluster/replica'
import { Registry } from 'prom-client'
import { describe, expect, onTestFinished, test } from 'vitest'
import { definitionsOf } from '../../../src/metrics/engine-definitions.ts'
import { testMonitoring, testTable } from '../../../test/metrics/documentation.ts'
import { failuresIn, scrape, seriesWith, valueIn } from '../../../test/metrics/scrape.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { startNode } from '../cli/nodes.ts'

const definitions = clusterComponents.flatMap(definitionsOf)
testTable('cluster/docs/metrics.md', definitions)
testMonitoring('cluster/monitoring/cluster', 'cluster/docs/alerts.md', definitions)

function createFixture() {
  const [registry, failpoints] = [new Registry(), new FailpointRegistry()]
  const observer = createMetrics({ registry, components: clusterComponents })
  return { registry, failpoints, observer, options: { observer, failpoints } }
}

test('one log with state machine, replica and snapshots has at most 60 series', async () => {
  const { registry, observer } = createFixture()
  const node = await startNode({ observer })
  onTestFinished(() => node.close())
  await node.add(5)
  await node.replica.takeSnapshot()
  const count = (await seriesWith(registry, 'log="log"')).length
  expect(count).toBeGreaterThan(15)
  expect(count).toBeLessThanOrEqual(60)
  expect(await valueIn(registry, 'state_applied_index{log="log"}')).toBe(5)
  expect(await valueIn(registry, 'applied_commands_total{log="log"}')).toBe(4)
  expect(await valueIn(registry, 'replica_applied_index{log="log"}')).toBe(5)
  expect(await valueIn(registry, 'snapshots_total{log="log"}')).toBe(1)
  expect(await valueIn(registry, 'replica_lag_entries{log="log"}')).toBe(0)
})

test('a member exports its counters of failures at 0', async () => {
  const { registry, observer } = createFixture()
  const stats = () => ({ role: 'follower', snapshotSendFailures: 0 })
  observer.onOpen?.({ log: 'log', store: 'member', stats })
  const series = await scrape(registry)
  for (const name of [
    'snapshot_send_failures_total{log="log"}',
    'repairs_total{log="log"}',
    'proposals_total{log="log",outcome="not_committed"}',
    'proposals_total{log="log",outcome="unknown"}',
  ])
    expect(series.get(name), name).toBe(0)
})

test('a failed member keeps its series, and its counters continue after a reopen', async () => {
  const { registry, options } = createFixture()
  const member = { log: 'log', store: 'member' } as const
  const stats = (): MemberStats => ({
    role: 'leader',
    leader: 1,
    term: 7,
    leaderChanges: 2,
    stepDowns: 1,
    snapshotSendFailures: 0,
    isReady: true,
    isStalled: false,
    isRepairing: false,
    isStateDisputed: false,
    certificateExpiresAtMs: undefined,
    clockOffsetMs: undefined,
    voters: 3,
    hasQuorum: true,
    learners: 0,
    unreachablePeers: 0,
    rejectedPeers: 0,
    followerLags: new Map([[2, 5]]),
  })
  options.observer.onOpen?.({ ...member, stats })
  options.observer.onClose?.({ ...member, hasFailed: true })
  options.observer.onClose?.({ ...member, hasFailed: true, wasOpening: true })
  const series = await scrape(registry)
  expect(Object.fromEntries(series)).toMatchObject({
    'failed{log="log",store="member"}': 1,
    'member_role{log="log",role="follower"}': 1,
    'member_leader{log="log"}': 0,
    'member_ready{log="log"}': 0,
    'member_has_quorum{log="log"}': 0,
    'member_voters{log="log"}': 3,
    'leader_changes_total{log="log"}': 2,
  })
  expect(series.has('follower_lag_entries{log="log",member="2"}')).toBe(false)
  options.observer.onOpen?.({ ...member, stats })
  expect(Object.fromEntries(await scrape(registry))).toMatchObject({
    'failed{log="log",store="member"}': 0,
    'leader_changes_total{log="log"}': 4,
    'step_downs_total{log="log"}': 2,
  })
})

describe.each([
  ['files', FileStateMachine],
  ['LMDB', LmdbStateMachine],
])('a key-value store on %s', (_name, Machine) => {
  async function openNode() {
    const { registry, failpoints, options } = createFixture()
    const storage = RaftStorage.open(temporaryDirectory(), { name: 'log', create: true, ...options })
    const machine = new Machine(temporaryDirectory(), { name: 'log', create: true, ...options })
    onTestFinished(() => machine.close().finally(() => storage.close()))
    const openReplica = () =>
      Replica.open({ log: raftLog(storage), snapshots: storage.snapshots, machine, ...options })
    const failed = (store: string) => valueIn(registry, `failed{log="log",store="${store}"}`)
    return { failpoints, openReplica, failed, failures: () => failuresIn(registry) }
  }

  test('counts a failed open once, and marks the replica as failed too', async () => {
    const { openReplica, failpoints, failures, failed } = await openNode()
    failpoints.arm('state.open', 'return(EIO)')
    await expect(openReplica()).rejects.toThrow()
    expect([await failures(), await failed('state'), await failed('replica')]).toStrictEqual([
      ['1 open io'],
      1,
      1,
    ])
  })

  test("counts a replica's failed snapshot once", async () => {
    const { openReplica, failpoints, failures } = await openNode()
    await using replica = await openReplica()
    failpoints.arm('snapshot.create', 'return(ENOSPC)')
    await expect(replica.takeSnapshot()).rejects.toThrow()
    expect(await failures()).toStrictEqual(['1 snapshot no_space'])
  })
})
