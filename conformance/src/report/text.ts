/** Formats results for a terminal. */
import type { HostInfo, TestResult } from './test-result.ts'

const labels: Readonly<Record<TestResult['outcome'], string>> = {
  passed: 'passed',
  failed: 'FAILED',
  known: 'known',
  fixed: 'FIXED',
  skipped: 'skipped',
}

export function formatResultLine({ id, storage, outcome, reason, counts, seconds }: TestResult): string {
  const rest = reason ?? `${formatCounts(Object.entries(counts))} in ${seconds.toFixed(1)} s`
  return `${labels[outcome].padEnd(9)}  ${storage}  ${id}  ${rest}`
}

export function formatTotals(results: readonly TestResult[], host: HostInfo): string {
  const count = (outcome: TestResult['outcome']) =>
    results.filter((result) => result.outcome === outcome).length
  const all = (Object.keys(labels) as TestResult['outcome'][]).filter((outcome) => count(outcome) > 0)
  return `${all.map((outcome) => `${count(outcome)} ${outcome}`).join(', ')} (seed ${host['seed']})`
}

/** Totals the work done in each fault mode, or gives the reason why it did not run. */
export function summarizeModes(results: readonly TestResult[], modes: readonly string[]): string[] {
  return modes.map((mode) => {
    const own = results.filter(({ id }) => id.startsWith(`${mode} `))
    const totals = new Map<string, number>()
    for (const [name, count] of own.flatMap(({ counts }) => Object.entries(counts)))
      totals.set(name, (totals.get(name) ?? 0) + count)
    const hasRun = own.some(({ outcome }) => outcome !== 'skipped')
    return `${mode.padEnd(14)}  ${hasRun ? formatCounts([...totals]) : `did not run: ${own[0]?.reason}`}`
  })
}

function formatCounts(counts: readonly [string, number][]): string {
  return counts.map(([name, count]) => `${count.toLocaleString('en')} ${name}`).join(', ')
}
