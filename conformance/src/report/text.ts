/** Formats a run for a terminal. The verdict comes last, where the cursor stops. */
import { formatFileSystems, formatFinding } from './failure.ts'
import {
  formatVerdict,
  labelOf,
  labels,
  listNotes,
  type RunReport,
  type Table,
  toTable,
} from './run-report.ts'
import { distinctFindings } from './test-result.ts'

export function formatText(report: RunReport): string {
  const findings = distinctFindings(report.results)
  const details = findings
    .filter(({ finding }) => finding.known === undefined)
    .map(({ result, finding }) => formatFinding(result, finding))
  const index = findings.map(({ finding }) => {
    const label = finding.known === undefined ? 'finding' : 'known  '
    return `${label} ${finding.id}  ${finding.cause} [${formatFileSystems(finding)}]`
  })
  const notes = listNotes(report).map((note) => `${labelOf(note).padEnd(10)}  ${note.text}`)
  return [
    ...details,
    index.join('\n'),
    ...splitTable(toTable(report.results)).map(formatTable),
    notes.join('\n'),
    formatVerdict(report),
  ]
    .filter((section) => section !== '')
    .join('\n\n')
}

/** More columns would not fit into a terminal. */
const storesPerTable = 4

const splitTable = ({ stores, rows }: Table): Table[] =>
  Array.from({ length: Math.ceil(stores.length / storesPerTable) }, (_, part) => {
    const range = [part * storesPerTable, (part + 1) * storesPerTable]
    return {
      stores: stores.slice(...range),
      rows: rows.map((row) => ({ ...row, cells: row.cells.slice(...range) })),
    }
  })

function formatTable({ stores, rows }: Table): string {
  const heading = ['Fault mode', 'Checked', ...stores]
  const lines = rows.map(({ mode, measure, cells }) => [
    mode,
    measure,
    ...cells.map((cell) => (cell === undefined ? '' : `${labels[cell.outcome]} ${cell.work}`.trimEnd())),
  ])
  const all = [heading, ...lines]
  const widths = heading.map((_, at) => Math.max(...all.map((line) => line[at]?.length ?? 0)))
  const pad = (line: readonly string[]) => line.map((text, at) => text.padEnd(widths[at] ?? 0)).join('  ')
  return all.map((line) => pad(line).trimEnd()).join('\n')
}
