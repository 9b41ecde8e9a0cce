import { mkdirSync, rmSync } from 'node:fs'
import { describe, expect } from 'vitest'
import { queriesOf } from '../../../test/metrics/dashboard.ts'
import { limitFileSize, soon } from '../../../test/metrics/prometheus.ts'
import { canMount, fillUp, mountTmpfs } from '../../../test/support/tmpfs.ts'
import { forEachProtocol } from '../engines/engine-test.ts'
import { panels } from './dashboard.ts'
import { healthy, ids, MonitoredCluster, oneFailed, survivesFullDisk } from './monitored-cluster.ts'

forEachProtocol((protocol, test) => {
  test('an EIO, a file size limit and a killed member each raise their alerts, which then resolve', async () => {
    const cluster = await MonitoredCluster.create(protocol)
    const { deployment } = cluster
    await cluster.startAll()
    expect(await cluster.alerts()).toEqual([])

    await deployment.process(1).request('arm', { site: 'log.commit.before', actions: '1*return(EIO)' })
    await cluster.write(3, 'first')
    await cluster.fires('HoldfastStoreFailing 1')
    expect(await cluster.panel('Failing operations')).toBeGreaterThan(0)
    await cluster.probes(1, '200 ready')
    await cluster.shows(healthy)

    await survivesFullDisk(cluster, limitFileSize)

    await deployment.process(3).kill()
    await cluster.shows({ ...oneFailed, 'Processes down': 1 })
    await cluster.fires('HoldfastUnreachable 3')
    await cluster.shows({ Leader: (await deployment.ready(1)).leader ?? Number.NaN })
    cluster.start(3)
    await cluster.shows(healthy)
    await soon(async () => expect(await cluster.alerts()).toEqual([]))

    const fired = await cluster.alerts('last_over_time(ALERTS{alertstate="firing"}[1h])')
    expect(fired).toEqual(['HoldfastStoreFailing 1', 'HoldfastStoreFailing 2', 'HoldfastUnreachable 3'])
    // The value of this series is the time at which the alert became active, so it changes if the alert flaps.
    expect(
      await cluster.alerts('changes(ALERTS_FOR_STATE{alertname="HoldfastStoreFailing"}[1h]) > 0'),
    ).toEqual([])
    for (const query of panels.flatMap(queriesOf)) await cluster.query(query)

    for (const id of ids) await deployment.process(id).kill()
    await cluster.shows({
      'Members up': 0,
      Leader: 0,
      Quorum: 0,
      'Processes down': 3,
      'Failing stores': 3,
    })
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
      await soon(async () => expect(await cluster.alerts()).not.toContain('HoldfastStoreFailing 2'))
    })
  })
})
