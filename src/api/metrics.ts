/**
 * Prometheus metrics through prom-client, which you install. Start with {@link createMetrics}.
 * @module holdfast/metrics
 */
export {
  createMetrics,
  type MetricsObserver,
  type MetricsOptions,
  type MetricsRegistry,
} from '../metrics/index.ts'
