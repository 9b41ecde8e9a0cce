/**
 * Causes faults in three members that run the documented start script, and checks what an operator sees in
 * Prometheus. The scenarios use only HTTP, signals and the application's requests, and name no write
 * operation, so that they do not depend on the consensus engine.
 */

import type { Protocol } from 'holdfast/internal'
import { expect } from 'vitest'
import { type Query, soon, startPrometheus } from '../../../test/metrics/prometheus.ts'
import { freeAddress } from '../../../test/support/free-ports.ts'
import { Deployment } from '../deployment.ts'
import { Authority } from '../tcp/certificates.ts'
import { queryOf } from './dashboard.ts'

export const ids = [1, 2, 3] as const
type Addresses = Record<(typeof ids)[number], string>
type Id = keyof Addresses

export const healthy = { 'Members up': 3, Quorum: 1, 'Processes down': 0, 'Failing stores': 0 }
export const oneFailed = { 'Members up': 2, Quorum: 1, 'Processes down': 0, 'Failing stores': 1 }

async function freeAddresses(): Promise<Addresses> {
  return { 1: await freeAddress(), 2: await freeAddress(), 3: await freeAddress() }
}

export class MonitoredCluster {
  readonly deployment: Deployment
  readonly query: Query
  readonly #founders: Addresses
  readonly #targets: Addresses

  /** Starts Prometheus, but no member yet. */
  static async create(protocol: Protocol): Promise<MonitoredCluster> {
    const targets = await freeAddresses()
    const query = await startPrometheus(Object.values(targets), 'cluster/monitoring/cluster.rules.yml')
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
    await this.shows(healthy)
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
    return alerts.sort()
  }

  async fires(...alerts: readonly string[]): Promise<void> {
    await soon(async () => expect(await this.alerts()).toEqual(expect.arrayContaining([...alerts])))
  }
}

/** Fills the disk of member 2, and frees it after several reopens. `fill` returns the function that frees it. */
export async function survivesFullDisk(
  cluster: MonitoredCluster,
  fill: (pid: number) => () => void,
): Promise<void> {
  const member = cluster.deployment.process(2)
  const { pid = 0 } = member
  const free = fill(pid)
  // The journal allocates space ahead, so the first writes may still succeed.
  await soon(async () => {
    await cluster.write(1, 'x'.repeat(500_000))
    expect(await cluster.query('holdfast_log_failures_total{reason="no_space"} >= 4')).not.toEqual([])
  })
  await cluster.fires('HoldfastStoreFailing 2')
  await cluster.probes(2, '503 failed')
  await cluster.shows(oneFailed)
  expect(
    (await cluster.query(queryOf('Failing operations'))).map(({ labels }) => labels['reason']),
  ).toContain('no_space')
  // Includes pending alerts, which would fire if the disk stayed full.
  await soon(async () =>
    expect(await cluster.alerts('ALERTS{severity="critical"}')).toEqual(['HoldfastStoreFailing 2']),
  )
  expect(await cluster.query('holdfast_filesystem_avail_bytes')).toHaveLength(ids.length)
  await cluster.write(1, 'written while the disk was full')

  free()
  await cluster.probes(2, '200 ready')
  await cluster.shows({ 'Members up': 3, Quorum: 1 })
  await soon(async () =>
    expect((await member.request('read', { key: 'k' })).result).toBe('written while the disk was full'),
  )
  expect(member.pid).toBe(pid)
}
