/** The events and metrics that a replica reports for any state machine. */

import { FailpointRegistry } from 'holdfast/failpoints'
import { createMetrics } from 'holdfast/metrics'
import { RaftStorage } from 'holdfast/raft'
import { clusterComponents } from 'holdfast-cluster'
import { Registry } from 'prom-client'
import { expect, onTestFinished, test, vi } from 'vitest'
import { scrape } from '../../../test/metrics/scrape.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import type { BatchMachine } from '../../src/replica/index.ts'
import { Replica, raftLog, systemRuntime } from '../../src/replica/index.ts'

const disk = { open: () => ({ index: 0, term: 0, time: 0 }), flush() {}, close() {} }

/** Opens the leader of a one-member cluster. Each batch takes 250 ms on its clock. */
async function openLeader(traits: Partial<BatchMachine<string, string>> = {}) {
  const [registry, failpoints, clock] = [new Registry(), new FailpointRegistry(), { now: 0 }]
  const observer = createMetrics({ registry, components: clusterComponents })
  const storage = RaftStorage.open(temporaryDirectory(), { create: true, name: 'log', observer, failpoints })
  storage.saveSync({ hardState: { currentTerm: 1, votedFor: 1 } })
  const machine: BatchMachine<string, string> = {
    applyBatch(commands) {
      clock.now += 250
      return commands.map(({ command }) => command)
    },
    snapshot: () => ({ data: [new Uint8Array()] }),
    restore() {},
    ...traits,
  }
  const replica = await Replica.open({
    log: raftLog(storage),
    snapshots: storage.snapshots,
    machine,
    id: 1,
    memberIds: () => [1],
    controlRecordAfterEntries: 1,
    runtime: { ...systemRuntime, now: () => clock.now },
  })
  onTestFinished(() => replica.close().finally(() => storage.close()))
  replica.leaderChanged(true)
  const append = (data: Uint8Array): boolean => {
    storage.saveSync({ entries: [{ index: storage.log.lastIndex + 1, term: 1, kind: 'command', data }] })
    replica.committed(storage.log.lastIndex)
    return true
  }
  const commit = (...commands: string[]) => {
    const results = Promise.all(commands.map((command) => replica.propose(command)))
    replica.sendProposals((entry) => replica.admit(entry, append))
    return results
  }
  const value = async (name: string, labels = '') =>
    (await scrape(registry)).get(`${name}{log="log"${labels && `,${labels}`}}`)
  return { replica, failpoints, clock, append, commit, value, registry }
}

test('exports pending bytes, and the commands and time of each batch', async () => {
  const { replica, commit, value } = await openLeader()
  const waiting = replica.propose('x'.repeat(5000))
  expect(await value('replica_pending_bytes')).toBeGreaterThan(5000)
  await Promise.all([waiting, commit('a', 'b')])
  expect(await value('replica_pending_bytes')).toBe(0)
  expect(await value('replica_applied_index')).toBe(1)
  expect(await value('applied_commands_total')).toBe(3)
  expect(await value('apply_seconds_total')).toBe(0.25)
  expect(await value('replica_control_record_index')).toBeUndefined()
})

test('measures the latency of each proposal from its own submission', async () => {
  const { replica, clock, commit, registry } = await openLeader()
  const early = replica.propose('early')
  clock.now += 1000
  await Promise.all([early, commit('late')])
  expect((await scrape(registry)).get('proposal_duration_seconds_sum')).toBe(1.25 + 0.25)
})

test('exports the version in force before and after an upgrade', async () => {
  const { commit, value } = await openLeader({ version: 2 })
  expect([await value('machine_version'), await value('machine_supported_version')]).toEqual([1, 2])
  for (const command of ['announce', 'upgrade']) await commit(command)
  expect(await value('machine_version')).toBe(2)
})

test('a successful control record clears the failure of an earlier one', async () => {
  const { failpoints, commit, value } = await openLeader({ disk })
  const age = () => value('last_failure_age_seconds', 'op="replica_control_record",reason="no_space"')
  failpoints.arm('replica.control_record.synced', '1*return(ENOSPC)')
  await commit('a')
  await vi.waitUntil(age, 60_000)
  expect(await value('replica_control_record_index')).toBe(0)
  await commit('b')
  expect(await vi.waitUntil(() => value('replica_control_record_index'), 60_000)).toBe(2)
  expect(await age()).toBeUndefined()
})

test('exports the reason for a stall and a failed snapshot, and stays failed after closing', async () => {
  const { replica, failpoints, clock, append, commit, value } = await openLeader()
  failpoints.arm('replica.apply.before', '1*return(ENOSPC)')
  const stalled = commit('a')
  expect(await vi.waitUntil(() => value('log_failures_total', 'op="apply",reason="no_space"'), 60_000)).toBe(
    1,
  )
  expect([await value('replica_lag_entries'), await value('failed', 'store="replica"')]).toEqual([1, 0])
  clock.now += 1000
  replica.tick()
  await stalled
  failpoints.arm('replica.snapshot.before', '1*return(ENOSPC)')
  await expect(replica.takeSnapshot()).rejects.toThrow()
  expect(await value('log_failures_total', 'op="snapshot",reason="no_space"')).toBe(1)
  append(Uint8Array.of(0))
  await expect(replica.read(2, () => undefined)).rejects.toThrow()
  await replica.close()
  expect(await value('log_failures_total', 'op="apply",reason="corrupt"')).toBe(1)
  expect(await value('failed', 'store="replica"')).toBe(1)
})

test.each([true, false])('counts an install once (succeeds: %s)', async (succeeds) => {
  const sender = await openLeader()
  const { replica, value } = await openLeader(
    succeeds ? {} : { restore: () => Promise.reject(new Error('no')) },
  )
  await sender.commit('a')
  await sender.replica.takeSnapshot()
  const incoming = replica.receiveSnapshot(sender.replica.sendSnapshot()?.offer as Uint8Array)
  await incoming.finish()
  await Promise.allSettled([replica.install(incoming)])
  const counts = [
    await value('installs_total'),
    await value('log_failures_total', 'op="install",reason="other"'),
  ]
  expect(counts).toEqual(succeeds ? [1, undefined] : [0, 1])
})
