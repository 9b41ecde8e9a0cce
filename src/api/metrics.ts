/**
 * Prometheus metrics through prom-client, which you install. Start with {@link createMetrics}.
 * @module holdfast/metrics
 */
export { createMetrics, type MetricsOptions } from '../metrics/index.ts'
