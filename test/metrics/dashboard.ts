/** The panels of `monitoring/dashboard.json`, with their queries as Grafana sends them by default. */
import { read } from '../document-examples.ts'

interface Panel {
  readonly type: string
  readonly title: string
  readonly gridPos: { readonly y: number }
  readonly targets?: readonly { readonly expr: string; readonly instant?: boolean }[]
}

export const panels: readonly Panel[] = JSON.parse(read('monitoring/dashboard.json')).panels

export function queriesOf({ targets = [] }: Panel): string[] {
  return targets.map(({ expr }) =>
    expr.replaceAll(/\$(job|instance|log)\b/g, '.*').replaceAll('$__rate_interval', '1m'),
  )
}

/** Returns the first query of the panel called `title`. */
export function queryOf(title: string): string {
  const [query] = panels.filter((panel) => panel.title === title).flatMap(queriesOf)
  if (query === undefined) throw new Error(`The dashboard has no panel called "${title}"`)
  return query
}
