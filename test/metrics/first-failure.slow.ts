/** Runs the query of docs/metrics.md in a real Prometheus, for a store that fails once. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { Registry } from 'prom-client'
import { expect, onTestFinished, test } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import { failureReasons } from '../../src/base/index.ts'
import { createMetrics } from '../../src/metrics/index.ts'
import { openLog } from '../../src/storage/log/index.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { soon, startPrometheus } from './prometheus.ts'

const alert = 'increase(holdfast_failures_total[5m]) > 0'

test(`${alert} fires for a store that fails once, also after it is forgotten`, async () => {
  const [registry, failpoints] = [new Registry(), new FailpointRegistry()]
  const observer = createMetrics({ registry })
  using log = openLog(temporaryDirectory(), { create: true, name: 'orders', observer, failpoints })
  const server = createServer(async (_request, response) => {
    response.setHeader('Content-Type', registry.contentType).end(await registry.metrics())
  }).listen(0, '127.0.0.1')
  onTestFinished(() => server.close().closeAllConnections())
  await once(server, 'listening')
  const query = await startPrometheus([`127.0.0.1:${(server.address() as AddressInfo).port}`])
  await soon(async () =>
    expect(await query('increase(holdfast_failures_total[5m]) == 0')).toHaveLength(failureReasons.length),
  )
  expect(await query(alert)).toEqual([])

  failpoints.arm('log.journal.flush', '1*return(EIO)')
  await expect(log.write([{ kind: 'append', entries: [Buffer.from('a')] }])).rejects.toThrow('EIO')
  await soon(async () => expect(await query(alert)).toMatchObject([{ labels: { reason: 'io' } }]))
  expect(await query('holdfast_log_failures_total')).toMatchObject([
    { labels: { log: 'orders', op: 'append', reason: 'io' }, value: 1 },
  ])

  log.close()
  observer.forget('orders')
  await soon(async () => expect(await query('holdfast_log_failures_total')).toEqual([]))
  expect(await query(alert)).toMatchObject([{ labels: { reason: 'io' } }])
  expect(await query('resets(holdfast_failures_total[5m]) > 0')).toEqual([])
})
