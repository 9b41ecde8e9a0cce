/** How an engine describes the metrics of its own parts. See `docs/extending.md`. */
import type { Completed } from '../base/index.ts'

/** The function that combines the values of stores with the same label, or of `node:cluster` workers. */
export type MetricAggregator = 'sum' | 'max' | 'min'

/** One value, or `undefined` for none. A metric with a `label` has a pair for each value of that label instead. */
export type MetricValue = number | undefined | Iterable<readonly [labelValue: string | number, value: number]>

/** A metric of an {@link EngineComponent}. Except for a histogram, it has the label `log`. */
export type EngineMetric<Stats, Operation> = {
  /** The name without the prefix. */
  readonly name: string
  /** The description, including the unit. */
  readonly help: string
  /** The name of a second label, if there is one. */
  readonly label?: string
} & (
  | {
      readonly type: 'gauge'
      readonly aggregator: MetricAggregator
      /** Returns the current value. */
      read(stats: Stats): MetricValue
    }
  | {
      readonly type: 'counter'
      /**
       * Returns the count since the component was last opened. The metric adds the counts from earlier opens,
       * so it does not reset when the component is reopened.
       */
      read(stats: Stats): MetricValue
    }
  | {
      readonly type: 'counter'
      /** The values of the label that are exported before the first operation. */
      readonly labelValues?: readonly string[]
      /** Returns what an operation adds. */
      count(event: Operation): MetricValue
    }
  | {
      readonly type: 'histogram'
      /** Returns whether to record the duration of an operation. The metric is in seconds, across all logs. */
      observes(event: Operation): boolean
    }
)

/**
 * A part of an engine that reports to the observer as a store does, under the name of its log: `onOpen` with a function
 * that reads its `Stats`, `onOperation`, and `onClose`. Its metrics appear once it has opened.
 *
 * **Unstable:** any release may change this interface.
 */
export interface EngineComponent<Stats = unknown, Operation extends Completed<string> = Completed<string>> {
  /** The `store` in its events, and in the metric `failed`. */
  readonly store: string
  /** Returns whether the component is out of service, although it is open. */
  hasFailed(stats: Stats): boolean
  /** Returns the statistics to export from a failure until the component reopens. Default: none. */
  afterFailure?(last: Stats): Stats
  /**
   * The operations whose success clears their `last_failure_age_seconds` series. List only rare operations: a
   * frequent one would clear a failure before any scrape saw it.
   */
  readonly clearedBySuccess?: readonly string[]
  readonly metrics: readonly EngineMetric<Stats, Operation>[]
}

/** Returns each value with that of its label, which is empty if the metric has none. */
export function toPairs(value: MetricValue): (readonly [string, number])[] {
  if (typeof value === 'number') return [['', value]]
  return Array.from(value ?? [], ([label, each]) => [`${label}`, each])
}
