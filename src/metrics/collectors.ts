/** The parts from which the tables of metrics are built. */
import type { FailureReason } from '../base/index.ts'
import type { MetricAggregator } from './engine-component.ts'
import type { AnyOperationEvent, LogCounters, LogStores } from './log-counters.ts'
import type { StoreTracker } from './store-tracker.ts'

export type Sample = readonly [labels: Readonly<Record<string, string>>, value: number]

/** @param failures The failures of all stores so far, by reason. Unlike `logs`, it includes those that are gone. */
export type Collect = (logs: readonly LogCounters[], failures: ReadonlyMap<FailureReason, number>) => Sample[]

export interface MetricDefinition {
  /** The name without the prefix. */
  readonly name: string
  readonly type: 'counter' | 'gauge' | 'histogram'
  readonly labels: readonly string[]
  /** The description, including the unit. */
  readonly help: string
  readonly aggregator: MetricAggregator
  /** Returns the current samples of a counter or gauge. */
  readonly collect?: Collect
  /** Returns whether a histogram observes the duration of `event`. */
  readonly observes?: (event: AnyOperationEvent) => boolean
}

export function counter(name: string, labels: readonly string[] = ['log']): Omit<MetricDefinition, 'help'> {
  return { name, type: 'counter', labels, aggregator: 'sum' }
}

export function gauge(
  name: string,
  aggregator: MetricAggregator,
  labels: readonly string[] = ['log'],
): Omit<MetricDefinition, 'help'> {
  return { name, type: 'gauge', labels, aggregator }
}

/** All logs share one histogram, because per-log histograms would dominate the series count. */
export function histogram(name: string): Omit<MetricDefinition, 'help'> {
  return { name, type: 'histogram', labels: [], aggregator: 'sum' }
}

/** Collects one sample per log, omitting logs for which `read` returns `undefined`. */
export function collectPerLog(read: (counters: LogCounters) => number | undefined): Collect {
  return (logs) =>
    logs.flatMap((counters): Sample[] => {
      const value = read(counters)
      return value === undefined ? [] : [[{ log: counters.log }, value]]
    })
}

/**
 * Collects one sample for all logs that share their files. A copy for each log would give a new group a
 * series without history, on which a forecast goes wrong.
 */
export function collectPerLocation(
  aggregator: MetricAggregator,
  read: (counters: LogCounters) => readonly (number | undefined)[],
): Collect {
  return (logs) => {
    const values = new Map<string, number>()
    for (const counters of logs)
      for (const value of read(counters).filter((value) => value !== undefined)) {
        const known = values.get(counters.location)
        values.set(counters.location, known === undefined ? value : combine[aggregator]([known, value]))
      }
    return Array.from(values, ([log, value]): Sample => [{ log }, value])
  }
}

/** A gauge computed from the statistics of the open stores of one kind. */
export interface StoreGauge<Stats> extends Pick<MetricDefinition, 'name' | 'aggregator' | 'help'> {
  readonly read: (stats: Stats, recoverySeconds: number) => number | undefined
}

export function storeGauge<Stats>(
  select: (stores: LogStores) => StoreTracker<Stats>,
  { name, aggregator, help, read }: StoreGauge<Stats>,
): MetricDefinition {
  const collect = collectPerLog(({ stores }) => {
    const { readings } = select(stores)
    // Most logs have no state machine.
    if (readings.length === 0) return undefined
    const values = readings.flatMap(
      ({ stats, recoverySeconds }) => (stats && read(stats, recoverySeconds)) ?? [],
    )
    return values.length === 0 ? undefined : combine[aggregator](values)
  })
  return { ...gauge(name, aggregator), help, collect }
}

export const combine: Readonly<Record<MetricAggregator, (values: readonly number[]) => number>> = {
  sum: (values) => values.reduce((sum, value) => sum + value, 0),
  max: (values) => Math.max(...values),
  min: (values) => Math.min(...values),
}
