/**
 * Causes faults in three members that run the documented start script, and checks what an operator sees in
 * Prometheus. The scenarios use only HTTP, signals and the application's requests, and name no write
 * operation, so that they do not depend on the consensus engine.
 */
import { execFileSync } from 'node:child_process'
import { mkdirSync, rmSync } from 'node:fs'
import { describe, expect, vi } from 'vitest'
import type { Protocol } from '../../src/cluster/index.ts'
import { Deployment } from '../cluster/deployment.ts'
import { forEachProtocol } from '../engines/engine-test.ts'
import { freeAddress } from '../free-ports.ts'
import { canMount, fillUp, mountTmpfs } from '../tmpfs.ts'
import { Authority } from '../transport/certificates.ts'
import { panels, queriesOf, queryOf } from './dashboard.ts'
import { type Query, startPrometheus } from './prometheus.ts'

const ids = [1, 2, 3] as const
type Addresses = Record<(typeof ids)[number], string>
type Id = keyof Addresses

const healthy = { 'Members up': 3, Quorum: 1, 'Processes down': 0, 'Stores out of service': 0 }
const oneFailed = { 'Members up': 2, Quorum: 1, 'Processes down': 0, 'Stores out of service': 1 }

/** Waits longer than any alert under test takes to fire or resolve. */
function soon<T>(check: () => Promise<T>): Promise<T> {
  return vi.waitFor(check, { timeout: 180_000, interval: 500 })
}

async function freeAddresses(): Promise<Addresses> {
  return { 1: await freeAddress(), 2: await freeAddress(), 3: await freeAddress() }
}

class MonitoredCluster {
  readonly deployment: Deployment
  readonly query: Query
  readonly #founders: Addresses
  readonly #targets: Addresses

  /** Starts Prometheus, but no member yet. */
  static async create(protocol: Protocol): Promise<MonitoredCluster> {
    const targets = await freeAddresses()
    const query = await startPrometheus(Object.values(targets))
    const cluster = new MonitoredCluster(protocol, await freeAddresses(), targets, query)
    await cluster.deployment.installTls(new Authority().identity('127.0.0.1'))
    return cluster
  }

  private constructor(protocol: Protocol, founders: Addresses, targets: Addresses, query: Query) {
    this.deployment = new Deployment(protocol, founders)
    this.query = query
    this.#founders = founders
    this.#targets = targets
  }

  start(id: Id, variables: Readonly<Record<string, string>> = {}): void {
    const { port } = new URL(`http://${this.#targets[id]}`)
    this.deployment.start(id, this.#founders[id], { METRICS_PORT: port, ...variables })
  }

  async startAll(): Promise<void> {
    for (const id of ids) this.start(id)
    for (const id of ids) await this.probes(id, '200 ready')
    await this.shows({ ...healthy, 'Failures in the last hour': 0 })
  }

  /** Writes through member `id`, until the write is acknowledged. */
  async write(id: Id, value: string): Promise<void> {
    const member = this.deployment.process(id)
    await soon(async () => expect((await member.request('write', { key: 'k', value })).error).toBeUndefined())
  }

  /** Waits for the readiness probe to give `answer`. */
  async probes(id: Id, answer: string): Promise<void> {
    await soon(async () => {
      const response = await fetch(`http://${this.#targets[id]}/ready`)
      expect(`${response.status} ${await response.text()}`, this.deployment.process(id).stderr).toBe(answer)
    })
  }

  async panel(title: string): Promise<number | undefined> {
    return (await this.query(queryOf(title)))[0]?.value
  }

  /** Waits for dashboard panels to show these values, by title. */
  async shows(values: Readonly<Record<string, number>>): Promise<void> {
    await soon(async () => {
      const shown = Object.keys(values).map(async (title) => [title, await this.panel(title)])
      expect(Object.fromEntries(await Promise.all(shown))).toEqual(values)
    })
  }

  /** Returns the alerts in the result of `query`, each as its name, member and reason. */
  async alerts(query = 'ALERTS{alertstate="firing"}'): Promise<string[]> {
    const alerts = (await this.query(query)).map(({ labels: { alertname, instance, reason } }) =>
      [alertname, ids.find((id) => this.#targets[id] === instance), reason].join(' ').trim(),
    )
    return [...new Set(alerts)].sort()
  }

  async fires(...alerts: readonly string[]): Promise<void> {
    await soon(async () => expect(await this.alerts()).toEqual(expect.arrayContaining([...alerts])))
  }
}

/** Fills the disk of member 2, and frees it after several reopens. `fill` returns the function that frees it. */
async function survivesFullDisk(cluster: MonitoredCluster, fill: (pid: number) => () => void): Promise<void> {
  const member = cluster.deployment.process(2)
  const { pid = 0 } = member
  const free = fill(pid)
  // The journal allocates space ahead, so the first writes may still succeed.
  await soon(async () => {
    await cluster.write(1, 'x'.repeat(500_000))
    expect(await cluster.query('holdfast_failures_total{reason="no_space"} >= 4')).not.toEqual([])
  })
  await cluster.fires('HoldfastStoreFailed 2', 'HoldfastReadsOrWritesFail 2 no_space')
  await cluster.probes(2, '503 failed')
  await cluster.shows(oneFailed)
  expect((await cluster.query(queryOf('Failures'))).map(({ labels }) => labels['reason'])).toContain(
    'no_space',
  )
  expect(await cluster.alerts('ALERTS')).not.toContain('HoldfastNoLeader 2')
  await cluster.write(1, 'written while the disk was full')

  free()
  await cluster.probes(2, '200 ready')
  await cluster.shows(healthy)
  await soon(async () =>
    expect((await member.request('read', { key: 'k' })).result).toBe('written while the disk was full'),
  )
  expect(member.pid).toBe(pid)
}

/** Makes the kernel refuse every write to a file, which needs no privileges. */
function limitFileSize(pid: number): () => void {
  execFileSync('prlimit', [`--pid=${pid}`, '--fsize=0:'])
  return () => execFileSync('prlimit', [`--pid=${pid}`, '--fsize=unlimited:'])
}

forEachProtocol((protocol, test) => {
  test('an EIO, a file size limit and a killed member each raise their alerts, which then resolve', async () => {
    const cluster = await MonitoredCluster.create(protocol)
    const { deployment } = cluster
    await cluster.startAll()
    expect(await cluster.alerts()).toEqual([])

    await deployment.process(1).request('arm', { site: 'log.commit.before', actions: '1*return(EIO)' })
    await cluster.write(3, 'first')
    await cluster.fires('HoldfastReadsOrWritesFail 1 io')
    await cluster.probes(1, '200 ready')
    await cluster.shows(healthy)
    expect(await cluster.panel('Failures in the last hour')).toBeGreaterThan(0)

    await survivesFullDisk(cluster, limitFileSize)

    await deployment.process(3).kill()
    await cluster.shows({ ...oneFailed, 'Processes down': 1 })
    await cluster.fires('HoldfastUnreachable 3')
    await cluster.shows({ Leader: (await deployment.ready(1)).leader ?? Number.NaN })
    cluster.start(3)
    await cluster.shows(healthy)
    await soon(async () => expect(await cluster.alerts()).toEqual([]))

    // A scrape may or may not fall within the 250 ms for which the EIO kept member 1 out of service.
    const fired = await cluster.alerts('last_over_time(ALERTS{alertstate="firing"}[1h])')
    expect(fired.filter((alert) => alert !== 'HoldfastStoreFailed 1')).toEqual([
      'HoldfastReadsOrWritesFail 1 io',
      'HoldfastReadsOrWritesFail 2 no_space',
      'HoldfastStoreFailed 2',
      'HoldfastUnreachable 3',
    ])
    // The value of this series is the time at which the alert became active, so it changes if the alert flaps.
    expect(
      await cluster.alerts('changes(ALERTS_FOR_STATE{alertname="HoldfastStoreFailed"}[1h]) > 0'),
    ).toEqual([])
    for (const query of panels.flatMap(queriesOf)) await cluster.query(query)

    for (const id of ids) await deployment.process(id).kill()
    await cluster.shows({
      'Members up': 0,
      Leader: 0,
      Quorum: 0,
      'Processes down': 3,
      'Stores out of service': 3,
    })
    expect(await cluster.panel('Failures in the last hour')).toBeGreaterThanOrEqual(5)
  })

  describe.skipIf(!canMount())('on a full tmpfs (needs permission to mount)', () => {
    test('a member rejoins when space is freed, and its alert resolves', async () => {
      const cluster = await MonitoredCluster.create(protocol)
      const directory = cluster.deployment.directory(2)
      mkdirSync(directory)
      mountTmpfs(directory, 64)
      await cluster.startAll()
      await survivesFullDisk(cluster, () => {
        const filler = fillUp(directory)
        return () => rmSync(filler)
      })
      await soon(async () => expect(await cluster.alerts()).not.toContain('HoldfastStoreFailed 2'))
    })
  })

  test('a failure that ends a member is scraped, and stays visible after the process has exited', async () => {
    const cluster = await MonitoredCluster.create(protocol)
    const { deployment } = cluster
    await cluster.startAll()
    await cluster.write(3, 'acknowledged')
    await deployment.process(3).kill()
    rmSync(deployment.directory(3), { recursive: true })

    cluster.start(3, { LINGER_SECONDS: '10' })
    expect(await deployment.process(3).exited).toBe(78)
    await cluster.shows({ ...oneFailed, 'Processes down': 1 })
    await cluster.fires('HoldfastStoreFailed 3')

    // The store is now marked as stale, so the next process cannot open it. SIGTERM cuts its wait short.
    cluster.start(3, { LINGER_SECONDS: '3600' })
    await soon(async () => expect(await cluster.query('holdfast_failures_total{op="open"}')).not.toEqual([]))
    await cluster.probes(3, '503 not-open')
    deployment.process(3).signal('SIGTERM')
    expect(await deployment.process(3).exited).toBe(78)
  })
})
