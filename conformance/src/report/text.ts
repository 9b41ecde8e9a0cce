/** Rows on a terminal. */
import type { Host, Row } from './row.ts'

const words: Readonly<Record<Row['outcome'], string>> = {
  held: 'held',
  failed: 'FAILED',
  known: 'known',
  fixed: 'FIXED',
  'not tried': 'not tried',
}

export function rowLine({ id, storage, outcome, why, counts, seconds }: Row): string {
  const rest = why ?? `${formatCounts(Object.entries(counts))} in ${seconds.toFixed(1)} s`
  return `${words[outcome].padEnd(9)}  ${storage}  ${id}  ${rest}`
}

export function sum(rows: readonly Row[], host: Host): string {
  const count = (outcome: Row['outcome']) => rows.filter((row) => row.outcome === outcome).length
  const all = (Object.keys(words) as Row['outcome'][]).filter((outcome) => count(outcome) > 0)
  return `${all.map((outcome) => `${count(outcome)} ${outcome}`).join(', ')} (seed ${host['seed']})`
}

/** Totals the work done in each fault mode, or gives the reason why it did not run. */
export function summarizeModes(rows: readonly Row[], modes: readonly string[]): string[] {
  return modes.map((mode) => {
    const own = rows.filter(({ id }) => id.startsWith(`${mode} `))
    const totals = new Map<string, number>()
    for (const [name, count] of own.flatMap(({ counts }) => Object.entries(counts)))
      totals.set(name, (totals.get(name) ?? 0) + count)
    const hasRun = own.some(({ outcome }) => outcome !== 'not tried')
    return `${mode.padEnd(14)}  ${hasRun ? formatCounts([...totals]) : `did not run: ${own[0]?.why}`}`
  })
}

function formatCounts(counts: readonly [string, number][]): string {
  return counts.map(([name, count]) => `${count.toLocaleString('en')} ${name}`).join(', ')
}
