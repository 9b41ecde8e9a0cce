/** Formats results for a terminal. */
import { distinctFindings, type HostInfo, type TestResult } from './test-result.ts'

const labels: Readonly<Record<TestResult['outcome'], string>> = {
  passed: 'passed',
  failed: 'FAILED',
  known: 'known',
  incomplete: 'INCOMPLETE',
  skipped: 'skipped',
}

export function formatResultLine({ id, storage, outcome, reason, counts, seconds }: TestResult): string {
  const rest = reason ?? `${formatCounts(counts)} in ${seconds.toFixed(1)} s`
  return `${labels[outcome].padEnd(10)}  ${storage}  ${id}  ${rest}`
}

export function formatTotals(results: readonly TestResult[], host: HostInfo): string {
  const count = (outcome: TestResult['outcome']) =>
    results.filter((result) => result.outcome === outcome).length
  const all = (Object.keys(labels) as TestResult['outcome'][]).filter((outcome) => count(outcome) > 0)
  return `${all.map((outcome) => `${count(outcome)} ${outcome}`).join(', ')} (seed ${host['seed']})`
}

/** Lists the findings and the total work. */
export function formatSummary(results: readonly TestResult[], host: HostInfo): string {
  const findings = distinctFindings(results).map(
    ({ finding: { id, cause, known, fileSystems } }) =>
      `${known === undefined ? 'finding' : 'known  '} ${id}  ${cause}${fileSystems.includes('ext4') ? '' : ' (strict POSIX only)'}`,
  )
  const totals: Record<string, number> = {}
  for (const [name, count] of results.flatMap(({ counts }) => Object.entries(counts)))
    totals[name] = (totals[name] ?? 0) + count
  const gaps = results
    .filter(({ outcome }) => outcome === 'incomplete')
    .map(({ id }) => `--skip ${id.split(' ')[0]}`)
  const advice =
    gaps.length > 0 &&
    results.length > 1 &&
    `To accept a run without the incomplete tests, add ${[...new Set(gaps)].join(' ')}`
  return [...findings, formatCounts(totals), advice, formatTotals(results, host)].filter(Boolean).join('\n')
}

/** Formats counters. Fault counts per system call, such as `at fsync`, come last. */
export function formatCounts(counts: TestResult['counts']): string {
  const all = Object.entries(counts).map(([name, count]) => `${count.toLocaleString('en')} ${name}`)
  const bySyscall = all.filter((text) => text.includes(' at '))
  const others = all.filter((text) => !bySyscall.includes(text)).join(', ')
  return bySyscall.length > 0 ? `${others} (faults: ${bySyscall.join(', ')})` : others
}
