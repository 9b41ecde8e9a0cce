/** Connects store events to a prom-client registry. */

import { resolve, sep } from 'node:path'
import { Counter, Gauge, Histogram, type Metric } from 'prom-client'
import {
  type Completed,
  checkBoolean,
  checkOptions,
  type FailureReason,
  failureReasons,
  InvalidArgumentError,
  invalidArgument,
  type Opened,
  type StoreKind,
  type StoreObserver,
} from '../base/index.ts'
import type { MetricDefinition } from './collectors.ts'
import { metricDefinitions } from './definitions.ts'
import type { EngineComponent } from './engine-component.ts'
import { definitionsOf } from './engine-definitions.ts'
import { type AnyOperationEvent, LogCounters } from './log-counters.ts'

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
  /**
   * The parts of an engine that report to the observer, with their metrics. One that opens without being listed
   * causes a process warning. Default: none.
   */
  readonly components?: readonly EngineComponent[] | undefined
}

/** The observer that updates the metrics. */
export interface MetricsObserver extends StoreObserver<Opened<string, unknown>, Completed<string>> {
  /**
   * Drops the series of a store that the application has closed and deleted, which clears its alerts. This
   * call is needed because Holdfast cannot distinguish a deleted store from a lost volume. The store's failures
   * remain counted in `failures_total`, and with `perLog: false` also in `log_failures_total`.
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

const storeKinds: readonly string[] = ['log', 'environment', 'state'] satisfies StoreKind[]

/** Bucket upper bounds in seconds. A healthy disk stays below 10 ms; 0.5 s and 10 s are alert thresholds. */
const durationBuckets = [0.001, 0.005, 0.01, 0.025, 0.1, 0.25, 0.5, 1, 2.5, 10]

/**
 * Registers Holdfast's metrics and returns the observer that updates them. Pass the observer to every store
 * and to the layers above it. Repeated calls with the same registry and prefix share one set of metrics,
 * which has the components of all of them.
 *
 * A log's series are exported while it is open. After a failure, they remain until the log is removed: see
 * {@link MetricsObserver.forget}.
 *
 * @throws {InvalidArgumentError} If an option is unknown or invalid, or another metric already uses one of
 *   the names. Nothing is registered.
 */
export function createMetrics(options: MetricsOptions): MetricsObserver {
  checkOptions(options, ['registry', 'prefix', 'perLog', 'components'])
  const { registry, prefix = 'holdfast_', perLog = true, components = [] } = options
  checkRegistry(registry)
  checkBoolean('perLog', perLog)
  checkPrefix(prefix)
  checkComponents(components)
  const shared = sharedMetrics(registry)
  const metrics = shared.get(prefix) ?? new LogMetrics(prefix)
  metrics.register(registry, components)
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
  /** Prometheus sees an increase only between two samples, so every reason has a count before its first failure. */
  readonly #failures = new Map<FailureReason, number>(failureReasons.map((reason) => [reason, 0]))
  readonly #components = new Map<string, EngineComponent>()
  /** The components that have been warned about. */
  readonly #unlisted = new Set<string>()
  readonly #histograms: { histogram: Histogram; observes: (event: AnyOperationEvent) => boolean }[] = []
  /** One observer for each value of `perLog`, because a failure is reported once to each observer. */
  readonly #observers = { perLog: this.#createObserver(undefined), all: this.#createObserver(allLogs) }
  #scraped: readonly LogCounters[] | undefined
  /** Metrics keyed by prefixed name. */
  readonly #metrics = new Map<string, Metric>()

  constructor(prefix: string) {
    this.#prefix = prefix
  }

  /** Adds the components that are new, and registers the metrics that `registry` lacks. Does nothing if any name conflicts. */
  register(registry: MetricsRegistry, components: readonly EngineComponent[]): void {
    const added = components.filter(({ store }) => !this.#components.has(store))
    const definitions = [
      ...(this.#metrics.size === 0 ? metricDefinitions : []),
      ...added.flatMap(definitionsOf),
    ]
    const names = [...this.#metrics.keys(), ...definitions.map(({ name }) => this.#prefix + name)]
    const taken = names.find((name, at) => {
      const found = registry.getSingleMetric(name)
      return names.indexOf(name) < at || (found !== undefined && found !== this.#metrics.get(name))
    })
    if (taken !== undefined)
      throw new InvalidArgumentError(
        'registry',
        `Cannot register the metrics: the registry already has a different metric named "${taken}". ` +
          `Use another registry, or a prefix other than "${this.#prefix}"`,
      )
    for (const definition of definitions)
      this.#metrics.set(this.#prefix + definition.name, this.#createMetric(definition))
    for (const component of added) this.#components.set(component.store, component)
    // Restore the name, because an OpenMetrics scrape strips its `_total` suffix.
    for (const [name, metric] of this.#metrics)
      if (registry.getSingleMetric(name) === undefined)
        registry.registerMetric(Object.assign(metric, { name }) as never)
  }

  observer(perLog: boolean): MetricsObserver {
    return perLog ? this.#observers.perLog : this.#observers.all
  }

  #createObserver(label: string | undefined): MetricsObserver {
    return {
      onOpen: (event) => {
        this.#countersFor(label ?? event.log).recordOpen(event)
        this.#warnIfUnlisted(event.store)
      },
      onClose: (event) => this.#countersFor(label ?? event.log).recordClose(event),
      onFailure: (event) => {
        this.#failures.set(event.reason, (this.#failures.get(event.reason) ?? 0) + 1)
        this.#countersFor(label ?? event.log).recordFailure(event)
      },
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

  #warnIfUnlisted(store: string): void {
    if (storeKinds.includes(store) || this.#components.has(store) || this.#unlisted.has(store)) return
    this.#unlisted.add(store)
    process.emitWarning(
      `The metrics of the component "${store}" are not exported. Pass its engine's \`components\` to createMetrics`,
      'HoldfastObserverWarning',
    )
  }

  #forget(isGone: (log: string) => boolean): boolean {
    const all = [...this.#counters.values()]
    const open = all
      .flatMap(({ trackers }) => [...trackers.values()].flatMap(({ openNames }) => openNames))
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
    // A log in a container is called `DIRECTORY#name`, but any other name or path may contain a `#` too.
    const container = this.#counters.get(label.replace(/#[^#]*$/, ''))
    const location = container?.stores.environment.wasOpened ? container.log : label
    const added = new LogCounters(label, location, this.#components)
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
        for (const [labels, value] of collect?.(this.#exportedLogs(), this.#failures) ?? [])
          metric.inc(labels, value)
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
      for (const { trackers } of this.#scraped) for (const tracker of trackers.values()) tracker.read()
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

function checkComponents(components: readonly Partial<EngineComponent>[]): void {
  const isValid = ({ store, hasFailed, metrics }: Partial<EngineComponent>): boolean =>
    typeof store === 'string' &&
    !storeKinds.includes(store) &&
    typeof hasFailed === 'function' &&
    Array.isArray(metrics)
  if (Array.isArray(components) && components.every((component) => isValid(Object(component)))) return
  const expected = `an array of { store, hasFailed, metrics }, with a store other than ${storeKinds.join(', ')}`
  throw invalidArgument('components', expected, components)
}
