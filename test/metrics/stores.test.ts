/** Tests the values and the number of series that healthy stores export. */
import { Registry } from 'prom-client'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { createMetrics } from '../../src/metrics/index.ts'
import { MemoryLog, openLog } from '../../src/storage/log/index.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { openEvent, writeEvent } from './events.ts'
import { scrape, seriesWith, valueIn } from './scrape.ts'

const appendOne = { kind: 'append', entries: [new Uint8Array(3)] } as const

test('a log exports its indexes, sizes and append counters', async () => {
  const registry = new Registry()
  using log = openLog(temporaryDirectory(), {
    create: true,
    name: 'orders',
    observer: createMetrics({ registry }),
  })
  log.writeSync([appendOne, appendOne, { kind: 'trim', upTo: 1 }])
  const series = await scrape(registry)
  const value = (name: string) => series.get(`${name}{log="orders"}`)
  expect([value('first_index'), value('next_index')]).toStrictEqual([1, 2])
  expect([value('appended_entries_total'), value('appended_bytes_total')]).toStrictEqual([2, 6])
  expect(series.get('commit_duration_seconds_count')).toBe(1)
  expect(value('size_bytes')).toBe(log.stats().sizeBytes)
  expect(value('filesystem_avail_bytes')).toBeGreaterThan(0)
  expect(value('longest_commit_seconds')).toBeGreaterThan(0)
  expect(series.get('failed{log="orders",store="log"}')).toBe(0)
})

test('100 idle logs export at most 10 series each', async () => {
  const registry = new Registry()
  const observer = createMetrics({ registry })
  for (let log = 0; log < 100; log++) new MemoryLog({ name: `log-${log}`, observer })
  const { length } = await seriesWith(registry, 'log="log-99"')
  expect(length).toBeGreaterThan(0)
  expect(length).toBeLessThanOrEqual(10)
  expect(await seriesWith(registry, 'log="')).toHaveLength(100 * length)
})

test('closing a healthy log removes its series', async () => {
  const registry = new Registry()
  const log = new MemoryLog({ name: 'orders', observer: createMetrics({ registry }) })
  log.writeSync([appendOne])
  log.close()
  expect(await seriesWith(registry, 'log=')).toStrictEqual([])
})

test('a wall clock jump does not affect ages', async () => {
  const registry = new Registry()
  using log = new MemoryLog({ name: 'orders', observer: createMetrics({ registry }) })
  log.defer([{ kind: 'setCompactedIndex', index: 1 }])
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 3_600_000 })
  onTestFinished(() => void vi.useRealTimers())
  const age = await valueIn(registry, 'oldest_deferred_age_seconds{log="orders"}')
  expect(age).toBeGreaterThan(0)
  expect(age).toBeLessThan(900)
})

describe('several logs under one label', () => {
  test('are aggregated with perLog: false into summed counts, the highest index and the least free space', async () => {
    const registry = new Registry()
    const observer = createMetrics({ registry, perLog: false })
    observer.onOpen?.(openEvent('a', { nextIndex: 10, filesystemAvailBytes: 5 }))
    observer.onOpen?.(openEvent('b', { nextIndex: 30, filesystemAvailBytes: 9 }))
    observer.onOperation?.(writeEvent('a', { appendedEntries: 2 }))
    observer.onOperation?.(writeEvent('b', { appendedEntries: 3 }))
    const series = await scrape(registry)
    const value = (name: string) => series.get(`${name}{log="_all"}`)
    expect([
      value('appended_entries_total'),
      value('next_index'),
      value('filesystem_avail_bytes'),
    ]).toStrictEqual([5, 30, 5])
    expect(await seriesWith(registry, 'log="a"')).toStrictEqual([])
  })

  test('keep exporting the open log when another with the same name is closed', async () => {
    const registry = new Registry()
    const observer = createMetrics({ registry })
    using first = new MemoryLog({ name: 'orders', observer })
    first.writeSync([appendOne])
    const second = new MemoryLog({ name: 'orders', observer })
    second.close()
    expect(await valueIn(registry, 'next_index{log="orders"}')).toBe(1)
    expect(await valueIn(registry, 'failed{log="orders",store="log"}')).toBe(0)
  })
})
