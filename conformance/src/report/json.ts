import { formatStep } from '../core/trace-steps.ts'
import type { RunReport } from './run-report.ts'

export function formatJson(report: RunReport): string {
  const results = report.results.map((result) => ({
    ...result,
    findings: result.findings.map((finding) => ({ ...finding, trace: finding.trace.map(formatStep) })),
  }))
  return `${JSON.stringify({ schema: 7, ...report, results }, undefined, 2)}\n`
}
