/** Prometheus metrics through prom-client, which the application installs. See `docs/metrics.md`. */

export {
  createMetrics,
  type MetricsObserver,
  type MetricsOptions,
  type MetricsRegistry,
} from './create-metrics.ts'
export type { EngineComponent, EngineMetric, MetricAggregator, MetricValue } from './engine-component.ts'
