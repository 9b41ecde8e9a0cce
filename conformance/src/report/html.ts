/** A self-contained HTML report with no scripts or external resources. */
import { escapeMarkup } from './escape-markup.ts'
import { formatTestFailure } from './failure.ts'
import type { ReportWriter } from './test-result.ts'
import { formatTotals } from './text.ts'

const style = `
:root { color-scheme: light dark }
body { font: 16px/1.5 system-ui, sans-serif; max-width: 60rem; margin: 2rem auto; padding: 0 1rem }
table { border-collapse: collapse; width: 100% }
th, td { text-align: left; padding: .25rem .75rem .25rem 0; border-bottom: 1px solid #8884; vertical-align: top }
.failed, .fixed { font-weight: bold; color: #c22 }
pre { background: #8882; padding: 1rem; white-space: pre-wrap }`

export const writeHtml: ReportWriter = (results, host) => {
  const cells = (values: readonly string[]): string =>
    values.map((value) => `<td>${escapeMarkup(value)}</td>`).join('')
  const lines = results.map(({ storage, id, outcome, reason, counts, seconds }) => {
    const counters = Object.entries(counts).map(([name, count]) => `${count} ${name}`)
    return `<tr><td class="${outcome}">${outcome}</td>${cells([storage, id, reason ?? counters.join(', '), `${seconds.toFixed(1)} s`])}</tr>`
  })
  const failures = results.filter(({ failure }) => failure !== undefined)
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Crash tests: ${escapeMarkup(formatTotals(results, host))}</title>
<style>${style}</style>
<h1>Crash tests</h1>
<p>${escapeMarkup(formatTotals(results, host))}</p>
${failures.map((result) => `<pre>${escapeMarkup(formatTestFailure(result))}</pre>`).join('\n')}
<table>
<tr><th>Outcome</th><th>Store</th><th>Test</th><th>Details</th><th>Time</th></tr>
${lines.join('\n')}
</table>
<p>${escapeMarkup(
    Object.entries(host)
      .map(([name, value]) => `${name} ${value}`)
      .join(', '),
  )}</p>
</html>
`
}
