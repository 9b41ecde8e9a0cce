/** A self-contained HTML report with no scripts or external resources. */
import { escapeMarkup } from './escape-markup.ts'
import { formatFinding, headlineOf } from './failure.ts'
import { distinctFindings, type ReportWriter } from './test-result.ts'
import { formatCounts, formatTotals } from './text.ts'
import { drawTimeline } from './timeline.ts'

const style = `
:root { color-scheme: light dark }
body { font: 16px/1.5 system-ui, sans-serif; max-width: 60rem; margin: 2rem auto; padding: 0 1rem }
table { border-collapse: collapse; width: 100% }
th, td { text-align: left; padding: .25rem .75rem .25rem 0; border-bottom: 1px solid #8884; vertical-align: top }
.failed, .incomplete, .lost, .torn, .fault { font-weight: bold; color: #d33 }
.write { color: #38c } .sync, .acknowledgement { color: #295 } .directory { color: #b70 }
figure { margin: 0; overflow-x: auto; font-size: 14px }
text { fill: currentColor; font: 12px monospace; dominant-baseline: central }
.mark { font: 16px sans-serif; text-anchor: middle; cursor: default }
path { stroke: #8885 } .crash { stroke: #d33; stroke-width: 2; stroke-dasharray: 4 }
pre { background: #8882; padding: 1rem; white-space: pre-wrap; overflow-wrap: anywhere }`

export const writeHtml: ReportWriter = (results, host) => {
  const cells = (values: readonly string[]): string =>
    values.map((value) => `<td>${escapeMarkup(value)}</td>`).join('')
  const lines = results.map(({ storage, id, outcome, reason, counts, warnings, seconds }) => {
    const details = [reason ?? formatCounts(counts), ...warnings].join('. Warning: ')
    return `<tr><td class="${outcome}">${outcome}</td>${cells([storage, id, details, `${seconds.toFixed(1)}\u00a0s`])}</tr>`
  })
  const findings = distinctFindings(results).map(
    ({
      result,
      finding,
    }) => `<h2>${finding.known === undefined ? 'Finding' : 'Known finding'} ${finding.id}: ${headlineOf(finding)}</h2>
${finding.timeline === undefined ? '' : drawTimeline(finding.timeline)}
<pre>${escapeMarkup(formatFinding(result, finding))}</pre>`,
  )
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Crash tests: ${escapeMarkup(formatTotals(results, host))}</title>
<style>${style}</style>
<h1>Crash tests</h1>
<p>${escapeMarkup(formatTotals(results, host))}</p>
<table>
<tr><th>Outcome</th><th>Store</th><th>Test</th><th>Details</th><th>Time</th></tr>
${lines.join('\n')}
</table>
${findings.join('\n')}
<p>${escapeMarkup(
    Object.entries(host)
      .map(([name, value]) => `${name} ${value}`)
      .join(', '),
  )}</p>
</html>
`
}
