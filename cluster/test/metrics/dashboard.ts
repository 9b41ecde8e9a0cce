import { queryOf as findQuery, panelsOf, storagePanels } from '../../../test/metrics/dashboard.ts'

/** An operator of a cluster uses both dashboards. */
export const panels = [...storagePanels, ...panelsOf('cluster/monitoring/cluster.dashboard.json')]

export const queryOf = (title: string): string => findQuery(title, panels)
