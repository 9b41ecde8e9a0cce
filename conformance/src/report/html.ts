/** A self-contained HTML report with no scripts or external resources. It opens with the ranked findings. */
import { escapeMarkup } from './escape-markup.ts'
import { formatCall, formatEvidence, formatReplay, headlineOf } from './failure.ts'
import { formatHistory, isLong } from './history.ts'
import {
  formatCount,
  formatVerdict,
  labelOf,
  labels,
  listNotes,
  modeOf,
  type RunReport,
  type Table,
  toTable,
  verdictOf,
} from './run-report.ts'
import { distinctFindings, type Finding, type Reported, type TestResult } from './test-result.ts'
import { drawTimeline } from './timeline.ts'

const style = `
:root { color-scheme: light dark; --bad: #c22; --good: #17753b; --link: #1a62b3; --warning: #8f5a00; --muted: #666 }
@media (prefers-color-scheme: dark) {
  :root { --bad: #ff7b72; --good: #56d364; --link: #79b8ff; --warning: #e3b341; --muted: #aaa }
}
body { font: 16px/1.5 system-ui, sans-serif; max-width: 60rem; margin: 2rem auto; padding: 0 1rem }
h1 { margin-bottom: 0 }
h2 { margin-top: 2rem }
h3 { margin-bottom: .25rem }
h3, p, li, pre { overflow-wrap: anywhere }
a, .write { color: var(--link) }
li { margin-bottom: .5rem }
section { border-top: 1px solid #8884; margin-top: 2rem }
summary { cursor: pointer; margin: 1rem 0 }
table { border-collapse: collapse; width: 100% }
th, td { text-align: left; padding: .25rem 1rem .25rem 0; border-bottom: 1px solid #8884; vertical-align: top }
pre { background: #8882; padding: 1rem; white-space: pre-wrap; font-size: 14px }
.scroll { overflow-x: auto }
.verdict { font-size: 1.15rem; margin-top: .25rem }
.tag { border: 1px solid #8888; border-radius: .25rem; padding: 0 .35rem; font-size: 13px; white-space: nowrap }
.failed, .incomplete, .lost, .torn, .fault, .injected { font-weight: bold; color: var(--bad) }
.passed, .sync, .acknowledgement { color: var(--good) }
.known, .warning, .directory { color: var(--warning) }
.cancelled, .skipped, .note, .recorder, small { color: var(--muted) }
figure { margin: 0; font-size: 14px }
text { fill: currentColor; font: 12px monospace; dominant-baseline: central }
.mark { font: 16px sans-serif; text-anchor: middle; cursor: default }
path { stroke: #8885 }
.injected path { stroke: var(--bad); stroke-width: 2; stroke-dasharray: 4 }`

export function formatHtml(report: RunReport): string {
  const { results, host } = report
  const findings = distinctFindings(results)
  const verdict = escapeMarkup(formatVerdict(report))
  const notes = listNotes(report).map(
    (note) => `<p><span class="${note.kind}">${labelOf(note)}</span> ${escapeMarkup(note.text)}</p>`,
  )
  const environment = Object.entries(host).map(([name, value]) => `${name} ${value}`)
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Crash tests: ${verdict}</title>
<style>${style}</style>
<h1>Crash tests</h1>
<p class="verdict ${verdictOf(results)}">${verdict}</p>
${formatFindings(findings)}
<h2>What was checked</h2>
${formatTable(toTable(results))}
${formatChecks(results)}
${notes.join('\n')}
<details><summary>All counters and times</summary><div class="scroll"><table>
<tr><th>Outcome</th><th>Store</th><th>Test</th><th>Work</th><th>Time</th></tr>
${results.map(formatResult).join('\n')}
</table></div></details>
<p><small>${escapeMarkup(environment.join(', '))}</small></p>
</html>
`
}

/** What a pass shows, for a reader who does not know the fault modes. */
const claims: Readonly<Record<string, string>> = {
  'power-loss': 'acknowledged writes survived each checked state that a kill or a power failure can leave',
  'io-errors':
    'acknowledged writes survived a failed system call or a short write, and a later power failure',
  corruption: 'with damaged files, the store returned the right data or reported an error',
  'simulated-disk': 'acknowledged writes survived power failures and I/O errors on a simulated disk',
  failpoints: 'acknowledged writes survived crashes and errors at failpoints',
  'in-process': 'results matched the model, also after the store was reopened',
}

function formatChecks(results: readonly TestResult[]): string {
  const items = Object.entries(claims).flatMap(([mode, claim]) => {
    const tests = results.filter((result) => modeOf(result) === mode && result.outcome !== 'skipped')
    const hasPassed = tests.length > 0 && tests.every(({ outcome }) => outcome === 'passed')
    return hasPassed ? `<li><b>${mode}</b>: ${claim}.</li>` : []
  })
  return `<ul>${items.join('\n')}</ul>`
}

function formatFindings(findings: readonly Reported[]): string {
  if (findings.length === 0) return ''
  const items = findings.map(
    (reported) => `<li><a href="#finding-${reported.finding.id}">${formatTitle(reported)}</a>
${formatTags(reported.finding)}<br>${escapeMarkup(reported.finding.cause)}</li>`,
  )
  return `<h2>Findings, worst first</h2>
<p><small>The tags name the file system models that allow each finding.</small></p>
<ol>${items.join('\n')}</ol>
${findings.map(formatSection).join('\n')}`
}

const formatTitle = ({ result, finding }: Reported): string =>
  escapeMarkup(`${result.storage}: ${headlineOf(finding)}`)

const formatTags = ({ known, fileSystems }: Finding): string =>
  [...(known === undefined ? [] : ['known']), ...fileSystems]
    .map((name) => `<span class="tag">${name}</span>`)
    .join(' ')

function formatSection(reported: Reported, rank: number): string {
  const { result, finding } = reported
  const { id, cause, remedy, known, occurrences, related, timeline } = finding
  const asBlock = (lines: readonly string[]) => `<pre>${escapeMarkup(lines.join('\n'))}</pre>`
  const labeled = (label: string, text: string | undefined) =>
    text ? `<p><b>${label}:</b> ${escapeMarkup(text)}</p>` : ''
  return `<section id="finding-${id}">
<h3>${rank + 1}. ${formatTitle(reported)}</h3>
<small>Finding ${id}, seen ${formatCount(occurrences, 'time')} in ${escapeMarkup(result.id)}</small> ${formatTags(finding)}
<p>${escapeMarkup(cause)}</p>
${finding.call === undefined ? '' : asBlock(formatCall(finding))}
${labeled('Note', finding.remark)}${labeled('Help', remedy)}${labeled('Known', known)}
${timeline === undefined ? '' : drawTimeline(timeline)}
${asBlock([...formatEvidence(finding), formatReplay(finding)])}
${isLong(finding) ? `<details><summary>Every step</summary>${asBlock(formatHistory(finding, 'whole'))}</details>` : ''}
${related.map((text) => labeled('Related', text)).join('\n')}
</section>`
}

function formatTable({ columns, rows }: Table): string {
  const heading = columns.map(({ mode, measure }) => `<th>${mode}<br><small>${measure}</small></th>`)
  const lines = rows.map(({ store, cells }) => {
    const outcomes = cells.map((cell) =>
      cell === undefined ? '<td></td>' : `<td>${formatOutcome(cell.outcome)} ${cell.work}</td>`,
    )
    return `<tr><td>${escapeMarkup(store)}</td>${outcomes.join('')}</tr>`
  })
  return `<div class="scroll"><table>
<tr><th>Store</th>${heading.join('')}</tr>
${lines.join('\n')}
</table></div>`
}

const formatOutcome = (outcome: TestResult['outcome']): string =>
  `<span class="${outcome}">${labels[outcome]}</span>`

function formatResult(result: TestResult): string {
  const { storage, id, outcome, counts, seconds } = result
  const work = Object.entries(counts).map(([name, count]) => `${count.toLocaleString('en')} ${name}`)
  const cells = [storage, id, work.join(', '), `${seconds.toFixed(1)}\u00a0s`]
  return `<tr><td>${formatOutcome(outcome)}</td>${cells.map((text) => `<td>${escapeMarkup(text)}</td>`).join('')}</tr>`
}
