/** Connects store events to a prom-client registry. */

import { setImmediate } from 'node:timers/promises'
import type { StoreObserver } from '../base/index.ts'
import { InvalidArgumentError } from '../base/index.ts'
import { createCountingObserver } from './counting-observer.ts'
import { type MetricDefinition, metricDefinitions } from './definitions.ts'
import { DurationHistogram } from './duration-histogram.ts'
import { LogCounters, type SharedHistograms } from './log-counters.ts'
import { threadPoolProbe } from './thread-pool.ts'

/** A prom-client `Registry`, version 14 or later. */
export interface MetricsRegistry {
  /** Adds a metric to every later scrape. */
  registerMetric(metric: never): void
  /** Returns the metric called `name`, if it is registered. */
  getSingleMetric(name: string): unknown
}

/** The interface that a registry requires of a metric. */
interface Metric {
  readonly name: string
  readonly get: () => Promise<unknown>
  readonly reset: () => void
}

/** Options of {@link createMetrics}. */
export interface MetricsOptions {
  /** The registry that exports the metrics. prom-client's global registry is never used implicitly. */
  readonly registry: MetricsRegistry
  /**
   * The prefix of every metric name: letters, digits, `_` and `:`, not starting with a digit. Default:
   * `holdfast_`.
   */
  readonly prefix?: string | undefined
  /** Whether each log has its own series. If false, logs are aggregated as `log="_all"`. Default: true. */
  readonly perLog?: boolean | undefined
}

/** The value of the `log` label when `perLog` is false. */
const allLogs = '_all'

/**
 * Registers Holdfast's metrics and returns the observer that updates them. Pass the observer to every store
 * and to the layers above it. Repeated calls with the same registry and prefix share one set of metrics.
 *
 * A log's series are exported while it is open. After a failure, they remain until the process exits.
 *
 * @throws {InvalidArgumentError} If `registry` or `prefix` is invalid, or another metric already uses one of
 *   the names. Nothing is registered.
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

/**
 * The metrics for one registry and prefix. Other copies of this module call `register` and `observer`, so
 * their signatures must stay compatible.
 */
class LogMetrics {
  readonly #prefix: string
  readonly #counters = new Map<string, LogCounters>()
  readonly #shared: SharedHistograms = {
    commits: new DurationHistogram(),
    proposals: new DurationHistogram(),
  }
  #scraped: readonly LogCounters[] | undefined
  /** A promise chain that gives each requested metric its own event loop tick. */
  #collectionQueue: Promise<void> = Promise.resolve()
  /** Metrics keyed by prefixed name. */
  readonly #metrics: ReadonlyMap<string, Metric>

  constructor(prefix: string) {
    this.#prefix = prefix
    this.#metrics = new Map(
      metricDefinitions.map((definition) => [prefix + definition.name, this.#createMetric(definition)]),
    )
  }

  /** Registers the metrics that `registry` lacks. Registers none if any name conflicts. */
  register(registry: MetricsRegistry): void {
    const missing = [...this.#metrics].filter(([name, metric]) => {
      const found = registry.getSingleMetric(name)
      if (found === undefined || found === metric) return found === undefined
      throw new InvalidArgumentError(
        'registry',
        `Cannot register the metrics: the registry already has a different metric named "${name}". ` +
          `Use another registry, or a prefix other than "${this.#prefix}"`,
      )
    })
    // Restore the name, because an OpenMetrics scrape strips its `_total` suffix.
    for (const [name, metric] of missing) registry.registerMetric(Object.assign(metric, { name }) as never)
  }

  observer(perLog: boolean): StoreObserver {
    return createCountingObserver(({ log }) => this.#countersFor(perLog ? log : allLogs))
  }

  #countersFor(label: string): LogCounters {
    const counters = this.#counters.get(label) ?? new LogCounters(label, this.#shared)
    this.#counters.set(label, counters)
    return counters
  }

  /**
   * Creates a metric that reads the counters at scrape time, because prom-client's own counters would cost a
   * lookup per series.
   */
  #createMetric({ name, type, help, aggregator, collect }: MetricDefinition): Metric {
    const fullName = this.#prefix + name
    const metric: Metric = {
      ...{ name: fullName, type, help, aggregator },
      get: async () => {
        const known = this.#exportedLogs()
        // Collect one metric per tick. With a thousand logs, collecting all at once would block the event
        // loop.
        this.#collectionQueue = this.#collectionQueue.then(() => setImmediate())
        await this.#collectionQueue
        return { name: metric.name, type, help, aggregator, values: collect(known, this.#shared, fullName) }
      },
      reset: () => undefined,
    }
    return metric
  }

  /**
   * Returns the counters to export, refreshed once per scrape. Drops the others, so that short-lived logs do
   * not leak memory.
   */
  #exportedLogs(): readonly LogCounters[] {
    if (this.#scraped === undefined) {
      for (const [label, { isExported }] of this.#counters) if (!isExported) this.#counters.delete(label)
      this.#scraped = [...this.#counters.values()]
      for (const { stores } of this.#scraped) for (const store of Object.values(stores)) store.read()
      // prom-client requests all metrics of a scrape synchronously, so the cache can expire right away.
      queueMicrotask(() => {
        this.#scraped = undefined
      })
    }
    return this.#scraped
  }
}

type SharedMetrics = Map<string, Pick<LogMetrics, 'register' | 'observer'>>

/** A global symbol, so that all copies of this module share their metrics, for example after a hot reload. */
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
    'Invalid registry: expected a prom-client Registry, such as new Registry()',
  )
}

function checkPrefix(prefix: unknown): void {
  if (typeof prefix === 'string' && /^(?:[a-zA-Z_:][\w:]*)?$/.test(prefix)) return
  throw new InvalidArgumentError(
    'prefix',
    `Invalid metric prefix ${JSON.stringify(prefix)}: expected letters, digits, _ and :, not starting with a digit`,
  )
}
