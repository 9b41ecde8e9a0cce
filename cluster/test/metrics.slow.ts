/** Metrics exported by cluster members. */

import { join } from 'node:path'
import { FailpointRegistry } from 'holdfast/failpoints'
import { createMetrics } from 'holdfast/metrics'
import { clusterComponents } from 'holdfast-cluster'
import { Registry } from 'prom-client'
import { expect, onTestFinished, vi } from 'vitest'
import { failuresIn, scrape } from '../../test/metrics/scrape.ts'
import { freeAddress } from '../../test/support/free-ports.ts'
import { initStore } from '../../test/support/init-store.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { openMember, tcpTransport } from '../src/index.ts'
import { forEachProtocol } from './engines/engine-test.ts'
import { type Put, Puts } from './puts.ts'
import { caught } from './test-cluster.ts'

forEachProtocol((protocol, test) => {
  test('exports leadership, follower lag, proposal outcomes and failures', async () => {
    const registry = new Registry()
    const observer = createMetrics({ registry, components: clusterComponents })
    const home = temporaryDirectory()
    const members = { 1: await freeAddress(), 2: await freeAddress(), 3: await freeAddress() }
    const open = async (id: number) => {
      const directory = initStore(join(home, `${id}`))
      const onFailed = () => undefined
      const options = {
        protocol,
        directory,
        id,
        members,
        transport: tcpTransport({ insecure: true }),
        machine: new Puts(),
        cluster: 'shop',
        observer,
        onFailed,
      }
      const member = await openMember<Put, number>(options)
      onTestFinished(() => member.close())
      return member
    }
    const [first, second, third] = await Promise.all([open(1), open(2), open(3)])
    await third.read(() => undefined)
    await third.close()
    for (const value of 'abc') await first.propose({ key: 'key', value })

    await vi.waitFor(async () => {
      const series = await scrape(registry)
      const leader = series.get('member_leader{log="shop-1"}') ?? 0
      const [log, other] = [`log="shop-${leader}"`, `log="shop-${3 - leader}"`]
      expect(series.get(`member_role{${log},role="leader"}`)).toBe(1)
      expect(series.get(`member_role{${other},role="follower"}`)).toBe(1)
      expect(series.get(`member_term{${log}}`)).toBe(series.get(`member_term{${other}}`))
      expect(series.get(`leader_changes_total{${other}}`)).toBeGreaterThan(0)
      expect(series.get(`follower_lag_entries{${log},member="${3 - leader}"}`)).toBe(0)
      expect(series.get(`follower_lag_entries{${log},member="3"}`)).toBeGreaterThanOrEqual(3)
      expect(series.get(`member_ready{${other}}`)).toBe(1)
      expect(series.get(`member_voters{${log}}`)).toBe(3)
      expect(series.get(`member_has_quorum{${other}}`)).toBe(1)
      expect(series.get(`member_unreachable_peers{${log}}`)).toBe(1)
      expect(series.get(`follower_lag_entries{${other},member="3"}`)).toBe(undefined)
    }, 60_000)

    const stops = [first, second].map((member) =>
      member.whileLeading(() => Promise.reject(new Error('task'))),
    )
    await vi.waitFor(async () => expect(`${await failuresIn(registry)}`).toMatch(/\d task other/), 60_000)
    for (const stop of stops) stop()

    const { leader } = first.status
    await caught((leader === 1 ? first : second).propose({ key: 'key', value: 'throw' }))
    const series = await scrape(registry)
    const outcomes = [1, 2].map((id) =>
      ['applied', 'not_committed', 'unknown'].map((outcome) =>
        series.get(`proposals_total{log="shop-${id}",outcome="${outcome}"}`),
      ),
    )
    expect(outcomes).toStrictEqual([
      [3, 0, leader === 1 ? 1 : 0],
      [0, 0, leader === 2 ? 1 : 0],
    ])
    expect(series.get('proposal_duration_seconds_count')).toBe(3)
    // The leader applies the command first and stops, so the follower may never learn that it committed.
    const failed = [1, 2].map((id) => series.get(`failed{log="shop-${id}",store="member"}`))
    expect(failed).toContain(1)
    const log = `log="shop-${failed.indexOf(1) + 1}"`
    expect([series.get(`member_has_quorum{${log}}`), series.get(`member_voters{${log}}`)]).toStrictEqual([
      0, 3,
    ])
    expect(series.get(`log_failures_total{${log},op="apply",reason="other"}`)).toBe(1)
    expect([...series.keys()].filter((name) => name.includes('op="consensus"'))).toStrictEqual([])
  })

  test('counts a failed write once, and keeps its counters when the member reopens', async () => {
    const [registry, failpoints] = [new Registry(), new FailpointRegistry()]
    const directory = initStore(join(temporaryDirectory(), '1'))
    const member = await openMember<Put, number>({
      protocol,
      directory,
      id: 1,
      members: { 1: await freeAddress() },
      transport: tcpTransport({ insecure: true }),
      machine: new Puts(),
      observer: createMetrics({ registry, components: clusterComponents }),
      failpoints,
      onEvent: () => undefined,
    })
    onTestFinished(() => member.close())
    const series = async () => Object.fromEntries(await scrape(registry))
    await member.propose({ key: 'key', value: 'a' })
    const operation = protocol === 'raft' ? 'append' : 'append_entries'
    failpoints.arm(`${protocol}.${operation}`, '1*return(ENOSPC)')
    await caught(member.propose({ key: 'key', value: 'b' }))
    await expect.poll(series, { timeout: 60_000 }).toMatchObject({
      'failed{log="cluster-1",store="member"}': 0,
      'member_ready{log="cluster-1"}': 1,
      'leader_changes_total{log="cluster-1"}': 2,
      'proposals_total{log="cluster-1",outcome="applied"}': 1,
    })
    // The write may also have held a new commit index.
    const failures = (await failuresIn(registry)).filter(
      (failure) => failure !== '1 save_hard_state no_space',
    )
    expect(failures).toStrictEqual([`1 ${operation} no_space`])
  })
})
