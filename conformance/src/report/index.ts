/** Formats test results for terminals and report files. */
import { writeHtml } from './html.ts'
import { writeJunit } from './junit.ts'
import type { ReportWriter } from './test-result.ts'

export { formatFinding, formatProblems } from './failure.ts'
export {
  compareFindings,
  distinctFindings,
  type Finding,
  type TestResult,
} from './test-result.ts'
export { formatCounts, formatResultLine, formatSummary } from './text.ts'

/** Report writers, keyed by their command-line option. */
export const writers: Readonly<Record<'junit' | 'json' | 'html', ReportWriter>> = {
  junit: writeJunit,
  json: (results, host) => `${JSON.stringify({ schema: 4, host, results }, undefined, 2)}\n`,
  html: writeHtml,
}
