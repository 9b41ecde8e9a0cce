/** Formats a run for a terminal. The verdict comes last, where the cursor stops. */
import { formatFileSystems, formatFindings } from './failure.ts'
import {
  formatVerdict,
  labelOf,
  labels,
  listNotes,
  type RunReport,
  type Table,
  toTable,
} from './run-report.ts'
import { distinctFindings, escapeResult } from './test-result.ts'

/** @param omissions One line that replaces the notes on skipped tests. */
export function formatText(raw: RunReport, omissions?: string): string {
  const report = { ...raw, results: raw.results.map(escapeResult) }
  const findings = distinctFindings(report.results)
  const details = formatFindings(findings.filter(({ finding }) => finding.known === undefined))
  const index = findings.map(({ finding }) => {
    const label = finding.known === undefined ? 'finding' : 'known  '
    return `${label} ${finding.id}  ${finding.cause} [${formatFileSystems(finding)}]`
  })
  const notes = listNotes(report)
    .filter(({ kind }) => omissions === undefined || kind !== 'skipped')
    .map((note) => `${labelOf(note).padEnd(10)}  ${note.text}`)
  if (omissions !== undefined) notes.push(omissions)
  return [
    ...details,
    index.join('\n'),
    formatTable(toTable(report.results)),
    notes.join('\n'),
    formatVerdict(report),
  ]
    .filter((section) => section !== '')
    .join('\n\n')
}

function formatTable({ columns, rows }: Table): string {
  const heading = ['Store', ...columns.map(({ mode }) => mode)]
  const units = ['', ...columns.map(({ measure }) => measure && `(${measure})`)]
  const lines = rows.map(({ store, cells }) => [
    store,
    ...cells.map((cell) => (cell === undefined ? '' : `${labels[cell.outcome]} ${cell.work}`.trimEnd())),
  ])
  const all = [heading, units, ...lines].filter((line) => line.some(Boolean))
  const widths = heading.map((_, at) => Math.max(...all.map((line) => line[at]?.length ?? 0)))
  const pad = (line: readonly string[]) => line.map((text, at) => text.padEnd(widths[at] ?? 0)).join('  ')
  return all.map((line) => pad(line).trimEnd()).join('\n')
}
