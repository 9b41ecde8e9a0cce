/** The public entry: one call makes an observer whose numbers a prom-client registry exports. */

import { setImmediate } from 'node:timers/promises'
import type { StoreObserver } from '../base/index.ts'
import { InvalidArgumentError } from '../base/index.ts'
import { type MetricDefinition, metricDefinitions } from './definitions.ts'
import { Durations } from './durations.ts'
import { LogTally, type SharedTally } from './log-tally.ts'
import { observerOf } from './observer-of.ts'
import { threadPoolProbe } from './thread-pool.ts'

/** A `Registry` of prom-client, of any version from 14 on. */
export interface MetricsRegistry {
  registerMetric(metric: never): void
  getSingleMetric(name: string): unknown
}

/** What a registry asks of a metric. */
interface Metric {
  readonly name: string
  readonly get: () => Promise<unknown>
  readonly reset: () => void
}

export interface MetricsOptions {
  /** Where the metrics are registered. prom-client's global registry is used only if it is given here. */
  readonly registry: MetricsRegistry
  /** In front of every name. Letters, digits, `_` and `:`, not beginning with a digit. Default `holdfast_`. */
  readonly prefix?: string | undefined
  /** True: one set of series for each log. False: one for all of them, under `log="_all"`. Default true. */
  readonly perLog?: boolean | undefined
}

/** The label of what is told of all logs together. */
const allLogs = '_all'

/**
 * Registers Holdfast's metrics in `registry` and returns the observer that feeds them: give it to every store, and to the
 * storage above it. A second call with the same registry and prefix registers nothing and returns an observer of the same
 * metrics.
 *
 * The series of a log are there from its opening until it is closed. If anything of it has failed they stay until the process ends.
 * @throws {InvalidArgumentError} `registry` is no registry, or has a metric of one of the names that is not ours, or `prefix`
 *   cannot begin a metric's name: nothing was registered
 */
export function createMetrics({
  registry,
  prefix = 'holdfast_',
  perLog = true,
}: MetricsOptions): StoreObserver {
  checkRegistry(registry)
  checkPrefix(prefix)
  const shared = sharedMetrics(registry)
  const metrics = shared.get(prefix) ?? new LogMetrics(prefix)
  metrics.register(registry)
  shared.set(prefix, metrics)
  threadPoolProbe.start()
  return metrics.observer(perLog)
}

/** The metrics of one registry and one prefix. Other copies of this module call it too, so its shape must stay. */
class LogMetrics {
  readonly #prefix: string
  readonly #tallies = new Map<string, LogTally>()
  readonly #shared: SharedTally = { commits: new Durations(), proposals: new Durations() }
  #scraped: readonly LogTally[] | undefined
  /** Resolves when every metric that was asked for so far has had its turn. */
  #turns: Promise<void> = Promise.resolve()
  /** By full name. */
  readonly #metrics: ReadonlyMap<string, Metric>

  constructor(prefix: string) {
    this.#prefix = prefix
    this.#metrics = new Map(
      metricDefinitions.map((definition) => [prefix + definition.name, this.#metric(definition)]),
    )
  }

  /** Registers what the registry does not have, all or none. */
  register(registry: MetricsRegistry): void {
    const missing = [...this.#metrics].filter(([name, metric]) => {
      const found = registry.getSingleMetric(name)
      if (found === undefined || found === metric) return found === undefined
      throw new InvalidArgumentError(
        'registry',
        `Cannot register the metrics: the registry has a metric "${name}" already that is not Holdfast's; ` +
          `give another registry, or a prefix other than "${this.#prefix}"`,
      )
    })
    // A scrape in the OpenMetrics format has cut `_total` from the name.
    for (const [name, metric] of missing) registry.registerMetric(Object.assign(metric, { name }) as never)
  }

  observer(perLog: boolean): StoreObserver {
    return observerOf(({ log }) => this.#tally(perLog ? log : allLogs))
  }

  #tally(label: string): LogTally {
    const tally = this.#tallies.get(label) ?? new LogTally(label, this.#shared)
    this.#tallies.set(label, tally)
    return tally
  }

  /** Made of what was counted when it is scraped: prom-client's own counters would cost a look-up for each series. */
  #metric({ name, type, help, aggregator, collect }: MetricDefinition): Metric {
    const fullName = this.#prefix + name
    const metric: Metric = {
      ...{ name: fullName, type, help, aggregator },
      get: async () => {
        const known = this.#known()
        // One in each turn of the event loop: with a thousand logs, all of them together would hold it up.
        this.#turns = this.#turns.then(() => setImmediate())
        await this.#turns
        return { name: metric.name, type, help, aggregator, values: collect(known, this.#shared, fullName) }
      },
      reset: () => undefined,
    }
    return metric
  }

  /** Those that are exported. Others are forgotten, so that logs that come and go take no memory. */
  #known(): readonly LogTally[] {
    if (this.#scraped === undefined) {
      for (const [label, { isKnown }] of this.#tallies) if (!isKnown) this.#tallies.delete(label)
      this.#scraped = [...this.#tallies.values()]
      for (const { stores } of this.#scraped) for (const store of Object.values(stores)) store.read()
      // prom-client asks for every metric of a scrape in one turn of the event loop.
      queueMicrotask(() => {
        this.#scraped = undefined
      })
    }
    return this.#scraped
  }
}

type SharedMetrics = Map<string, Pick<LogMetrics, 'register' | 'observer'>>

/** Shared by all copies of this module in the process, as after a hot reload. */
const slot = Symbol.for('holdfast.metrics')

function sharedMetrics(registry: MetricsRegistry & { [slot]?: SharedMetrics }): SharedMetrics {
  const known = registry[slot]
  if (known !== undefined) return known
  const added: SharedMetrics = new Map()
  Object.defineProperty(registry, slot, { value: added })
  return added
}

function checkRegistry(registry: Partial<MetricsRegistry> | undefined): void {
  if (typeof registry?.registerMetric === 'function' && typeof registry.getSingleMetric === 'function') return
  throw new InvalidArgumentError(
    'registry',
    'Cannot register the metrics: give a Registry of prom-client, for instance new Registry()',
  )
}

function checkPrefix(prefix: unknown): void {
  if (typeof prefix === 'string' && /^(?:[a-zA-Z_:][\w:]*)?$/.test(prefix)) return
  throw new InvalidArgumentError(
    'prefix',
    `Cannot begin the metrics' names with ${JSON.stringify(prefix)}: give letters, digits, _ and :, not beginning with a digit`,
  )
}
