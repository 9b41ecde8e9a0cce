/** The panels of a dashboard, with their queries as Grafana sends them by default. */
import { read } from '../support/document-examples.ts'

export interface Panel {
  readonly type: string
  readonly title: string
  readonly gridPos: { readonly y: number }
  readonly targets?: readonly { readonly expr: string; readonly instant?: boolean }[]
}

export const panelsOf = (path: string): readonly Panel[] => JSON.parse(read(path)).panels

export const storagePanels = panelsOf('monitoring/storage.dashboard.json')

export function queriesOf({ targets = [] }: Panel): string[] {
  return targets.map(({ expr }) =>
    expr.replaceAll(/\$(job|instance|log)\b/g, '.*').replaceAll('$__rate_interval', '1m'),
  )
}

/** Returns the first query of the panel called `title`. */
export function queryOf(title: string, panels = storagePanels): string {
  const [query] = panels.filter((panel) => panel.title === title).flatMap(queriesOf)
  if (query === undefined) throw new Error(`No dashboard has a panel called "${title}"`)
  return query
}
