/** Formats test results for terminals and report files. */
import { formatHtml } from './html.ts'
import { formatJson } from './json.ts'
import { formatJunit } from './junit.ts'
import type { RunReport } from './run-report.ts'

export { formatProblems } from './failure.ts'
export { formatAnnouncement, formatWarning, Progress } from './progress.ts'
export { formatCount, modeOf, type RunReport, verdictOf } from './run-report.ts'
export {
  compareFindings,
  type Finding,
  type TestResult,
} from './test-result.ts'
export { formatText } from './text.ts'

/** Report writers, keyed by their command-line option. */
export const writers: Readonly<Record<'junit' | 'json' | 'html', (report: RunReport) => string>> = {
  junit: formatJunit,
  json: formatJson,
  html: formatHtml,
}
