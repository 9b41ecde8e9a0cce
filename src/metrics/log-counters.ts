/**
 * What is known about one value of the `log` label. Events update plain numbers here, and a scrape copies
 * them to prom-client, whose counters would hash the labels on every write.
 */
import type {
  CloseEvent,
  Completed,
  FailureEvent,
  FailureReason,
  LogStats,
  OpenEvent,
  Opened,
  OperationEvent,
  StateStats,
} from '../base/index.ts'
import { type EngineComponent, type MetricValue, toPairs } from './engine-component.ts'
import { StoreTracker } from './store-tracker.ts'

/** The length of one period. An observation is retained for one to two periods. */
const periodMs = 5 * 60_000

/** Tracks the longest duration observed in the last 5 to 10 minutes. */
class RecentMaximum {
  #period = 0
  /** The maximums of the current and previous periods. */
  #current = 0
  #previous = 0

  observe(seconds: number): void {
    this.#advance()
    this.#current = Math.max(this.#current, seconds)
  }

  get seconds(): number {
    this.#advance()
    return Math.max(this.#current, this.#previous)
  }

  #advance(): void {
    const period = Math.floor(performance.now() / periodMs)
    if (period === this.#period) return
    this.#previous = period === this.#period + 1 ? this.#current : 0
    this.#current = 0
    this.#period = period
  }
}

export interface FailureCounter {
  readonly op: string
  readonly reason: FailureReason
  readonly count: number
  /** The monotonic time of the last failure, or `undefined` if a later success cleared it. */
  lastAtMs: number | undefined
}

export interface LogStores {
  readonly log: StoreTracker<LogStats>
  readonly environment: StoreTracker<Pick<LogStats, 'isPoisoned' | 'sizeBytes' | 'filesystemAvailBytes'>>
  readonly state: StoreTracker<StateStats>
}

/** An operation of a store or of an engine. */
export type AnyOperationEvent = OperationEvent | Completed<string>

export function isStoreOperation(event: AnyOperationEvent): event is OperationEvent {
  return event.kind === 'write' || event.kind === 'snapshot' || event.kind === 'checkpoint'
}

/** How long the counters of a closed log are kept for a reopen. The limit bounds memory. */
const retentionMs = 10 * 60_000

export class LogCounters {
  readonly log: string
  /** The label of the shared journal or LMDB environment that holds the log, or else {@link log}. */
  readonly location: string
  readonly stores: LogStores = {
    log: new StoreTracker(({ isPoisoned }) => isPoisoned),
    environment: new StoreTracker(({ isPoisoned }) => isPoisoned),
    state: new StoreTracker(({ hasFailed }) => hasFailed),
  }
  /** The trackers of the stores and of the engine's components, by the `store` of their events. */
  readonly trackers: Map<string, StoreTracker<unknown>> = new Map(Object.entries(this.stores))
  /**
   * The totals of the engine's counters, by metric name and label value. They exclude the counts that open
   * components keep themselves, which are added at each scrape.
   */
  readonly engineCounts: Map<string, Map<string, number>> = new Map()
  /** Failure counters keyed by operation and reason. */
  readonly failures: Map<string, FailureCounter> = new Map()
  appendedEntries = 0
  appendedBytes = 0
  snapshots = 0
  discardedTails = 0
  discardedTailBytes = 0
  /** The longest recent commit, including failed commits. */
  readonly #longestCommit = new RecentMaximum()
  readonly #components: ReadonlyMap<string, EngineComponent>
  /**
   * The stores that have failed since their log was opened, by name. The value is the function from the
   * store's close event that reads the free space, or `undefined` until there is one.
   */
  readonly #freeBytesReaders = new Map<string, CloseEvent['readFreeBytes']>()
  #closedAtMs = performance.now()

  /** @param components By `store`. More may be added later. */
  constructor(log: string, location: string, components: ReadonlyMap<string, EngineComponent>) {
    this.log = log
    this.location = location
    this.#components = components
  }

  /**
   * Whether the log's series are exported. After a failure or a discarded torn write, this stays true when
   * the stores are closed, so that a later scrape still sees the event.
   */
  get isExported(): boolean {
    return (
      this.failures.size > 0 ||
      this.discardedTails > 0 ||
      [...this.trackers.values()].some(({ isExported }) => isExported)
    )
  }

  get isExpired(): boolean {
    return !this.isExported && performance.now() - this.#closedAtMs > retentionMs
  }

  /** The longest commit of the last 5 to 10 minutes, including pending commits. */
  get longestCommitSeconds(): number {
    const waits = this.stores.log.readings.map(({ stats }) => (stats?.longestWaitMs ?? 0) / 1000)
    return Math.max(this.#longestCommit.seconds, ...waits)
  }

  /** The least free space among the stores that are open, or closed after a failure. */
  get freeBytes(): number | undefined {
    const { log, environment, state } = this.stores
    const known = [
      ...[log, environment, state].flatMap(({ readings }) =>
        readings.map(({ stats }) => stats?.filesystemAvailBytes),
      ),
      ...Array.from(this.#freeBytesReaders.values(), (read) => read?.()),
    ].filter((bytes) => bytes !== undefined)
    return known.length === 0 ? undefined : Math.min(...known)
  }

  /** Forgets the closed stores that `isGone` selects. Returns whether any of them had failed. */
  forget(isGone: (log: string) => boolean): boolean {
    const names = [...this.#freeBytesReaders.keys()].filter(isGone)
    for (const name of names) this.#freeBytesReaders.delete(name)
    return [...this.trackers.values()].filter((tracker) => tracker.forget(isGone)).length + names.length > 0
  }

  recordOpen(event: OpenEvent | Opened<string, unknown>): void {
    this.#trackerOf(event.store).opened(event)
    if (event.store in this.stores) this.#freeBytesReaders.delete(event.log)
    if (!('discardedTail' in event) || event.discardedTail === undefined) return
    this.discardedTails += 1
    this.discardedTailBytes += event.discardedTail.bytes
  }

  recordClose(event: CloseEvent): void {
    this.#closedAtMs = performance.now()
    // A full disk fails writes without making the log unusable, so `hasFailed` alone would miss it.
    if (event.hasFailed || this.#freeBytesReaders.has(event.log))
      this.#keepFreeBytes(event.log, event.readFreeBytes)
    const component = this.#components.get(event.store)
    this.#trackerOf(event.store).closed(event, component && ((last) => this.#retire(component, last)))
  }

  recordOperation(event: AnyOperationEvent): void {
    if (!isStoreOperation(event)) this.#recordEngineOperation(event)
    else if (event.kind === 'write') {
      this.appendedEntries += event.appendedEntries
      this.appendedBytes += event.appendedBytes
      if (event.durability !== 'deferred') this.#longestCommit.observe(event.durationMs / 1000)
    } else {
      if (event.kind === 'snapshot') this.snapshots += 1
      // Only these rare operations clear their failures. The next write would hide one before any scrape.
      this.#clearFailures(event.kind)
    }
  }

  recordFailure({ log, operation, batch = [operation], reason, durationMs = 0 }: FailureEvent): void {
    if (reason !== 'invalid') this.#keepFreeBytes(log)
    this.#longestCommit.observe(durationMs / 1000)
    for (const op of batch) {
      const key = `${op} ${reason}`
      const count = (this.failures.get(key)?.count ?? 0) + 1
      this.failures.set(key, { op, reason, count, lastAtMs: performance.now() })
    }
  }

  #keepFreeBytes(log: string, read?: CloseEvent['readFreeBytes']): void {
    this.#freeBytesReaders.set(log, read ?? this.#freeBytesReaders.get(log))
  }

  #trackerOf(store: string): StoreTracker<unknown> {
    const tracker =
      this.trackers.get(store) ??
      new StoreTracker((stats) => this.#components.get(store)?.hasFailed(stats) ?? false)
    this.trackers.set(store, tracker)
    return tracker
  }

  #recordEngineOperation(event: Completed<string>): void {
    for (const { metrics, clearedBySuccess } of this.#components.values()) {
      for (const metric of metrics) if ('count' in metric) this.#count(metric.name, metric.count(event))
      if (clearedBySuccess?.includes(event.kind)) this.#clearFailures(event.kind)
    }
  }

  /** Keeps the counts of a component that has closed, and returns its statistics as a failed one. */
  #retire(component: EngineComponent, last: unknown): unknown {
    for (const metric of component.metrics)
      if (metric.type === 'counter' && 'read' in metric) this.#count(metric.name, metric.read(last))
    return component.afterFailure?.(last)
  }

  #count(name: string, value: MetricValue): void {
    if (value === undefined) return
    const counts = this.engineCounts.get(name) ?? new Map<string, number>()
    for (const [key, amount] of toPairs(value)) counts.set(key, (counts.get(key) ?? 0) + amount)
    this.engineCounts.set(name, counts)
  }

  #clearFailures(op: string): void {
    for (const failure of this.failures.values()) if (failure.op === op) failure.lastAtMs = undefined
  }
}
