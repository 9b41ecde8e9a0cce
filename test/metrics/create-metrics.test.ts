import {
  AggregatorRegistry,
  Counter,
  Gauge,
  register as globalRegistry,
  type OpenMetricsContentType,
  Registry,
} from 'prom-client'
import { describe, expect, test, vi } from 'vitest'
import { failpoints } from '../../failpoints/index.ts'
import { InvalidArgumentError } from '../../src/base/index.ts'
import { metricDefinitions } from '../../src/metrics/definitions.ts'
import { createMetrics, type MetricsRegistry } from '../../src/metrics/index.ts'
import { MemoryLog } from '../../src/storage/log/index.ts'
import { openEvent, writeEvent } from './events.ts'
import { scrape, valueIn } from './scrape.ts'

const append = { kind: 'append', entries: [new Uint8Array(3)] } as const
const appended = 'appended_entries_total{log="orders"}'

function expectInvalidArgument(body: () => unknown): InvalidArgumentError {
  try {
    body()
  } catch (error) {
    expect(error).toBeInstanceOf(InvalidArgumentError)
    return error as InvalidArgumentError
  }
  throw new Error('Expected an InvalidArgumentError, but nothing was thrown')
}

test('createMetrics() registers exactly the defined metrics', () => {
  const registry = new Registry()
  createMetrics({ registry })
  expect(registry.getMetricsAsArray().map(({ name }) => name)).toStrictEqual(
    metricDefinitions.map(({ name }) => `holdfast_${name}`),
  )
})

test("createMetrics() never touches prom-client's global registry", async () => {
  const registry = new Registry()
  const log = new MemoryLog({ name: 'orders', observer: createMetrics({ registry }) })
  log.writeSync([append])
  await registry.metrics()
  log.close()
  expect(globalRegistry.getMetricsAsArray()).toStrictEqual([])
})

describe('a second call', () => {
  test('with the same registry registers nothing, and both observers feed the same metrics', async () => {
    const registry = new Registry()
    const first = createMetrics({ registry })
    const metrics = registry.getMetricsAsArray()
    const second = createMetrics({ registry })
    expect(registry.getMetricsAsArray()).toStrictEqual(metrics)
    first.onOpen?.(openEvent('orders'))
    first.onOperation?.(writeEvent('orders', { appendedEntries: 1 }))
    second.onOperation?.(writeEvent('orders', { appendedEntries: 2 }))
    expect(await valueIn(registry, appended)).toBe(3)
  })

  test('from another copy of the module feeds the same metrics', async () => {
    const registry = new Registry()
    const first = createMetrics({ registry })
    vi.resetModules()
    const copy = await import('../../src/metrics/index.ts')
    expect(copy.createMetrics).not.toBe(createMetrics)
    const second = copy.createMetrics({ registry })
    first.onOpen?.(openEvent('orders'))
    second.onOperation?.(writeEvent('orders', { appendedEntries: 2 }))
    expect(await valueIn(registry, appended)).toBe(2)
  })

  test('with another prefix creates a separate set of metrics', async () => {
    const registry = new Registry()
    createMetrics({ registry })
    const other = createMetrics({ registry, prefix: 'shadow_' })
    other.onOpen?.(openEvent('orders'))
    other.onOperation?.(writeEvent('orders', { appendedEntries: 2 }))
    expect(await valueIn(registry, 'shadow_appended_entries_total{log="orders"}')).toBe(2)
    expect(await valueIn(registry, appended)).toBe(undefined)
  })

  test('after registry.clear() registers again and keeps the counters of open logs', async () => {
    const registry = new Registry()
    const observer = createMetrics({ registry })
    observer.onOpen?.(openEvent('orders'))
    observer.onOperation?.(writeEvent('orders', { appendedEntries: 2 }))
    registry.clear()
    createMetrics({ registry })
    expect(await valueIn(registry, appended)).toBe(2)
  })

  test('after a scrape in the OpenMetrics format registers nothing', async () => {
    const registry = new Registry<OpenMetricsContentType>()
    registry.setContentType(Registry.OPENMETRICS_CONTENT_TYPE)
    const observer = createMetrics({ registry })
    observer.onOpen?.(openEvent('orders'))
    expect(await valueIn(registry, appended)).toBe(0)
    createMetrics({ registry })
    registry.clear()
    createMetrics({ registry }).onOperation?.(writeEvent('orders', { appendedEntries: 2 }))
    expect(await valueIn(registry, appended)).toBe(2)
    expect(registry.getMetricsAsArray()).toHaveLength(metricDefinitions.length)
  })
})

describe('an existing metric with a conflicting name', () => {
  const name = 'holdfast_failed'

  test('is named in the error, and nothing is registered', () => {
    const registry = new Registry()
    const conflicting = new Counter({ name, help: 'Not ours', registers: [registry] })
    const error = expectInvalidArgument(() => createMetrics({ registry }))
    expect(error.argument).toBe('registry')
    expect(error.message).toContain(`"${name}"`)
    expect(registry.getMetricsAsArray()).toStrictEqual([conflicting])
  })

  test('is rejected even if its type and labels match', () => {
    const registry = new Registry()
    new Gauge({ name, help: 'Not ours', labelNames: ['log'], registers: [registry] })
    expect(expectInvalidArgument(() => createMetrics({ registry })).message).toContain(`"${name}"`)
  })

  test('is rejected if added after registry.clear(), and nothing is registered', () => {
    const registry = new Registry()
    createMetrics({ registry })
    registry.clear()
    const conflicting = new Counter({ name, help: 'Not ours', registers: [registry] })
    expectInvalidArgument(() => createMetrics({ registry }))
    expect(registry.getMetricsAsArray()).toStrictEqual([conflicting])
  })

  test('causes no error after its removal, or with another prefix', () => {
    const registry = new Registry()
    new Counter({ name, help: 'Not ours', registers: [registry] })
    expectInvalidArgument(() => createMetrics({ registry }))
    createMetrics({ registry, prefix: 'other_' })
    registry.removeSingleMetric(name)
    createMetrics({ registry })
    expect(registry.getMetricsAsArray()).toHaveLength(2 * metricDefinitions.length)
  })
})

test.each([undefined, null, {}, 'registry'])('rejects %j as a registry', (registry) => {
  const error = expectInvalidArgument(() =>
    createMetrics({ registry: registry as unknown as MetricsRegistry }),
  )
  expect(error.argument).toBe('registry')
})

test.each(['1st_', 'hold fast_', 'hold-fast_', null, 7])('rejects %j as a prefix', (prefix) => {
  const registry = new Registry()
  const error = expectInvalidArgument(() => createMetrics({ registry, prefix: prefix as unknown as string }))
  expect(error.argument).toBe('prefix')
  expect(registry.getMetricsAsArray()).toStrictEqual([])
})

test('accepts an empty prefix', () => {
  const registry = new Registry()
  createMetrics({ registry, prefix: '' })
  expect(registry.getSingleMetric('failures_total')).toBeDefined()
})

test('failpoints_armed counts the armed failpoints of the global registry', async () => {
  const registry = new Registry()
  createMetrics({ registry })
  expect(await valueIn(registry, 'failpoints_armed')).toBe(0)
  using _armed = failpoints.arm('a.b', 'off')
  expect(await valueIn(registry, 'failpoints_armed')).toBe(1)
})

test('aggregation across workers sums counters, but not indexes or free space', async () => {
  const worker = async (nextIndex: number) => {
    const registry = new Registry()
    const observer = createMetrics({ registry })
    observer.onOpen?.(openEvent('orders', { nextIndex, filesystemAvailBytes: nextIndex, isPoisoned: true }))
    observer.onOperation?.(writeEvent('orders', { appendedEntries: 2, durationMs: 4 }))
    return registry.getMetricsAsJSON()
  }
  const cluster = AggregatorRegistry.aggregate([await worker(10), await worker(7)]) as Registry
  const series = await scrape(cluster)
  expect(series.get('next_index{log="orders"}')).toBe(10)
  expect(series.get('failed{log="orders",store="log"}')).toBe(1)
  expect(series.get('filesystem_avail_bytes{log="orders"}')).toBe(7)
  expect(series.get('appended_entries_total{log="orders"}')).toBe(4)
  expect(series.get('commit_duration_seconds_bucket{le="0.005"}')).toBe(2)
})
