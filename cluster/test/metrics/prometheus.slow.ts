import { rmSync } from 'node:fs'
import { expect } from 'vitest'
import { limitFileSize, soon } from '../../../test/metrics/prometheus.ts'
import { engineTest, forProtocol } from '../engines/engine-test.ts'
import { Authority } from '../tcp/certificates.ts'
import { MonitoredCluster, oneFailed, survivesFullDisk } from './monitored-cluster.ts'

forProtocol('raft', (protocol, test) => {
  test('a member that cannot write raises one critical alert, and rejoins', async () => {
    const cluster = await MonitoredCluster.create(protocol)
    await cluster.startAll()
    await survivesFullDisk(cluster, limitFileSize)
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
    await cluster.fires('HoldfastStoreFailing 3')

    // The store is now marked as stale, so the next process cannot open it. SIGTERM cuts its wait short.
    cluster.start(3, { LINGER_SECONDS: '3600' })
    await soon(async () =>
      expect(await cluster.query('holdfast_log_failures_total{op="open"}')).not.toEqual([]),
    )
    await cluster.probes(3, '503 not-open')
    deployment.process(3).signal('SIGTERM')
    expect(await deployment.process(3).exited).toBe(78)
  })
})

engineTest('a certificate that expires soon raises an alert, which its renewal clears', async () => {
  const [cluster, authority] = [await MonitoredCluster.create('raft'), new Authority()]
  await cluster.deployment.installTls(authority.identity('127.0.0.1', 13))
  await cluster.startAll()
  await cluster.fires(...[1, 2, 3].map((id) => `HoldfastCertificateExpiring ${id}`))
  await cluster.deployment.installTls(authority.identity('127.0.0.1', 15))
  await soon(async () => expect(await cluster.alerts()).toEqual([]))
})
