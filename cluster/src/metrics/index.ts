import type { EngineComponent } from 'holdfast/metrics'
import { memberComponent } from './member-metrics.ts'
import { replicaComponent } from './replica-metrics.ts'

/**
 * The metrics of replicas and members, which `cluster/docs/metrics.md` lists. Pass them to `createMetrics` from
 * `holdfast/metrics`, and the resulting observer to each member.
 *
 * @example
 * const observer = createMetrics({ registry, components: clusterComponents })
 */
export const clusterComponents: readonly EngineComponent[] = [replicaComponent, memberComponent]
