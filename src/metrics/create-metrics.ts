/** Connects store events to a prom-client registry. */

import { resolve, sep } from 'node:path'
import { Counter, Gauge, Histogram, type Metric } from 'prom-client'
import {
  InvalidArgumentError,
  invalidArgument,
  type OperationEvent,
  type StoreObserver,
} from '../base/index.ts'
import type { MetricDefinition } from './collectors.ts'
import { metricDefinitions } from './definitions.ts'
import { LogCounters } from './log-counters.ts'

/** A prom-client `Registry`, version 14 or later. */
export interface MetricsRegistry {
  /** Adds a metric to every later scrape. */
  registerMetric(metric: never): void
  /** Returns the metric called `name`, if it is registered. */
  getSingleMetric(name: string): unknown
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

/** The observer that updates the metrics. */
export interface MetricsObserver extends StoreObserver {
  /**
   * Drops the series of a store that the application has closed and deleted, and so clears its alerts. Holdfast
   * cannot tell that from a lost volume by itself. With `perLog: false`, the counts of its failures stay in the totals.
   *
   * @param store The store's `name` option, or else its directory. A directory also stands for all stores in it that
   *   have no name.
   * @returns Whether anything was known of the store.
   * @throws {InvalidArgumentError} If the store is open. Nothing is dropped.
   */
  forget(store: string): boolean
}

/** The value of the `log` label when `perLog` is false. */
const allLogs = '_all'

/** Bucket upper bounds in seconds. A healthy disk stays below 10 ms; 0.5 s and 10 s are alert thresholds. */
const durationBuckets = [0.001, 0.005, 0.01, 0.025, 0.1, 0.25, 0.5, 1, 2.5, 10]

/**
 * Registers Holdfast's metrics and returns the observer that updates them. Pass the observer to every store
 * and to the layers above it. Repeated calls with the same registry and prefix share one set of metrics.
 *
 * A log's series are exported while it is open. After a failure, they remain until the log is removed: see
 * {@link MetricsObserver.forget}.
 *
 * @throws {InvalidArgumentError} If `registry` or `prefix` is invalid, or another metric already uses one of
 *   the names. Nothing is registered.
 */
export function createMetrics({
  registry,
  prefix = 'holdfast_',
  perLog = true,
}: MetricsOptions): MetricsObserver {
  checkRegistry(registry)
  checkPrefix(prefix)
  const shared = sharedMetrics(registry)
  const metrics = shared.get(prefix) ?? new LogMetrics(prefix)
  metrics.register(registry)
  shared.set(prefix, metrics)
  return metrics.observer(perLog)
}

/**
 * The metrics for one registry and prefix. Other copies of this module call `register` and `observer`, so
 * their signatures must stay compatible.
 */
class LogMetrics {
  readonly #prefix: string
  readonly #counters = new Map<string, LogCounters>()
  readonly #histograms: { histogram: Histogram; observes: (event: OperationEvent) => boolean }[] = []
  /** One observer for each value of `perLog`, because a failure is reported once to each observer. */
  readonly #observers = { perLog: this.#createObserver(undefined), all: this.#createObserver(allLogs) }
  #scraped: readonly LogCounters[] | undefined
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

  observer(perLog: boolean): MetricsObserver {
    return perLog ? this.#observers.perLog : this.#observers.all
  }

  #createObserver(label: string | undefined): MetricsObserver {
    return {
      onOpen: (event) => this.#countersFor(label ?? event.log).recordOpen(event),
      onClose: (event) => this.#countersFor(label ?? event.log).recordClose(event),
      onFailure: (event) => this.#countersFor(label ?? event.log).recordFailure(event),
      onOperation: (event) => {
        this.#countersFor(label ?? event.log).recordOperation(event)
        for (const { histogram, observes } of this.#histograms)
          if (observes(event)) histogram.observe(event.durationMs / 1000)
      },
      onRemove: (event) => void this.#forget((log) => log === event.log),
      forget: (store) => {
        if (typeof store !== 'string' || store === '')
          throw invalidArgument('store', 'a name or a directory', store)
        const directory = resolve(store)
        const prefixes = [directory + sep, `${directory}#`]
        return this.#forget(
          (log) => log === store || log === directory || prefixes.some((prefix) => log.startsWith(prefix)),
        )
      },
    }
  }

  #forget(isGone: (log: string) => boolean): boolean {
    const all = [...this.#counters.values()]
    const open = all
      .flatMap(({ stores }) => Object.values(stores).flatMap(({ openNames }) => openNames))
      .find(isGone)
    if (open !== undefined)
      throw new InvalidArgumentError('store', `Cannot forget the store "${open}": it is open. Close it first`)
    const dropped = all.filter(({ log }) => log !== allLogs && isGone(log))
    for (const { log } of dropped) this.#counters.delete(log)
    const wasInTotals = this.#counters.get(allLogs)?.forget(isGone) ?? false
    return wasInTotals || dropped.length > 0
  }

  #countersFor(label: string): LogCounters {
    const known = this.#counters.get(label)
    if (known !== undefined) return known
    const added = new LogCounters(label)
    this.#counters.set(label, added)
    return added
  }

  #createMetric({ name, type, labels, help, aggregator, collect, observes }: MetricDefinition): Metric {
    const options = { name: this.#prefix + name, help, aggregator, labelNames: labels, registers: [] }
    if (observes !== undefined) {
      const histogram = new Histogram({ ...options, buckets: durationBuckets })
      this.#histograms.push({ histogram, observes })
      return histogram
    }
    const metric: Counter | Gauge = new (type === 'counter' ? Counter : Gauge)({
      ...options,
      collect: () => {
        metric.reset()
        for (const [labels, value] of collect?.(this.#exportedLogs()) ?? []) metric.inc(labels, value)
      },
    })
    return metric
  }

  /**
   * Returns the counters to export, refreshed once per scrape. Drops the expired ones, so that short-lived
   * logs do not leak memory.
   */
  #exportedLogs(): readonly LogCounters[] {
    if (this.#scraped === undefined) {
      for (const [label, { isExpired }] of this.#counters) if (isExpired) this.#counters.delete(label)
      this.#scraped = [...this.#counters.values()].filter(({ isExported }) => isExported)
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
