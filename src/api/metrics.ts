/**
 * Prometheus metrics through prom-client, which you install. Start with {@link createMetrics}.
 * @module holdfast/metrics
 */
export {
  createMetrics,
  type EngineComponent,
  type EngineMetric,
  type MetricAggregator,
  type MetricsObserver,
  type MetricsOptions,
  type MetricsRegistry,
  type MetricValue,
} from '../metrics/index.ts'
