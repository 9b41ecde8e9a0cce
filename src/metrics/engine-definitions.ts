/** Turns the metrics that an engine has described into definitions like those of the stores. */
import { combine, histogram, type MetricDefinition, type Sample } from './collectors.ts'
import { type EngineComponent, toPairs } from './engine-component.ts'
import { isStoreOperation, type LogCounters } from './log-counters.ts'

export function definitionsOf({ store, metrics }: EngineComponent): MetricDefinition[] {
  return metrics.map((metric) => {
    const { name, type, help, label } = metric
    if (metric.type === 'histogram')
      return {
        ...histogram(name),
        help,
        observes: (event) => !isStoreOperation(event) && metric.observes(event),
      }
    const aggregator = metric.type === 'gauge' ? metric.aggregator : 'sum'
    const samplesOf = ({ log, trackers, engineCounts }: LogCounters): Sample[] => {
      const tracker = trackers.get(store)
      if (!tracker?.wasOpened) return []
      // The counts of a failed component are already part of `engineCounts`.
      const readings = tracker.readings.filter(({ isOpen }) => isOpen || type === 'gauge')
      const zeros = 'count' in metric ? (metric.labelValues ?? []) : []
      const pairs = [
        ...(type === 'counter' && label === undefined ? [''] : zeros).map((key) => [key, 0] as const),
        ...(engineCounts.get(name) ?? []),
        ...readings.flatMap(({ stats }) =>
          'read' in metric && stats !== undefined ? toPairs(metric.read(stats)) : [],
        ),
      ]
      const values = new Map<string, number>()
      for (const [key, value] of pairs) {
        const earlier = values.get(key)
        values.set(key, earlier === undefined ? value : combine[aggregator]([earlier, value]))
      }
      return Array.from(values, ([key, value]) => [
        label === undefined ? { log } : { log, [label]: key },
        value,
      ])
    }
    const labels = label === undefined ? ['log'] : ['log', label]
    return { name, type, help, labels, aggregator, collect: (logs) => logs.flatMap(samplesOf) }
  })
}
