/** The metrics that an engine adds. `cluster/test/metrics` tests them with real components. */
import { Registry } from 'prom-client'
import { expect, onTestFinished, test, vi } from 'vitest'
import { InvalidArgumentError } from '../../src/api/holdfast.ts'
import { createMetrics, type EngineComponent } from '../../src/api/metrics.ts'
import { valueIn } from './scrape.ts'

const term = {
  name: 'term',
  type: 'gauge',
  aggregator: 'max',
  help: 'Term.',
  read: (stats: number) => stats,
} as const
const election: EngineComponent<number> = {
  store: 'election',
  hasFailed: (stats) => stats < 0,
  metrics: [term],
}
const opened = (log: string, stats: number) => ({ log, store: 'election', stats: () => stats })

test('a component has series from its open to its close, and can report that it has failed', async () => {
  const registry = new Registry()
  const observer = createMetrics({ registry, components: [election] })
  observer.onOpen?.(opened('a', 7))
  observer.onOpen?.(opened('b', -1))
  expect(await valueIn(registry, 'term{log="a"}')).toBe(7)
  expect(await valueIn(registry, 'failed{log="a",store="election"}')).toBe(0)
  expect(await valueIn(registry, 'failed{log="b",store="election"}')).toBe(1)
  observer.onClose?.({ log: 'a', store: 'election', hasFailed: false })
  expect(await valueIn(registry, 'term{log="a"}')).toBeUndefined()
})

test('a later call adds its components to the observer of an earlier one', async () => {
  const registry = new Registry()
  const observer = createMetrics({ registry })
  createMetrics({ registry, components: [election] })
  createMetrics({ registry, components: [election] })
  observer.onOpen?.(opened('a', 7))
  expect(await valueIn(registry, 'term{log="a"}')).toBe(7)
})

test('a component that is not listed causes one warning', () => {
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  onTestFinished(() => warn.mockRestore())
  const observer = createMetrics({ registry: new Registry() })
  for (const log of ['a', 'b']) observer.onOpen?.(opened(log, 7))
  expect(warn.mock.calls).toEqual([[expect.stringContaining('"election"'), 'HoldfastObserverWarning']])
})

test.each([
  ['the name of a store', { ...election, store: 'log' }],
  ['no metrics', { ...election, metrics: undefined as never }],
  ['the name of a built-in metric', { ...election, metrics: [{ ...term, name: 'next_index' }] }],
  ['two metrics of one name', { ...election, metrics: [term, term] }],
])('a component with %s is refused, and nothing is registered', (_, component) => {
  const registry = new Registry()
  expect(() => createMetrics({ registry, components: [component] })).toThrow(InvalidArgumentError)
  expect(registry.getMetricsAsArray()).toEqual([])
})
