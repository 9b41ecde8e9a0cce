/** A JUnit XML report with one test case per result. */

import { escapeMarkup } from './escape-markup.ts'
import { formatProblems } from './failure.ts'
import type { ReportWriter, TestResult } from './test-result.ts'

const failsRun = ({ outcome }: TestResult): boolean => outcome === 'failed' || outcome === 'incomplete'

export const writeJunit: ReportWriter = (results, host) => {
  const cases = results.map((result) => {
    const skipped = result.outcome === 'skipped' || result.outcome === 'known'
    const body = failsRun(result)
      ? `<failure message="${escapeMarkup(result.findings.find(({ known }) => known === undefined)?.cause ?? result.reason ?? '')}">${escapeMarkup(formatProblems(result))}</failure>`
      : skipped
        ? `<skipped message="${escapeMarkup(result.reason ?? result.findings.map(({ known }) => known).join('; '))}"/>`
        : ''
    return `  <testcase classname="${escapeMarkup(result.storage)}" name="${escapeMarkup(result.id)}" time="${result.seconds.toFixed(3)}">${body}</testcase>`
  })
  const properties = Object.entries(host).map(
    ([name, value]) => `    <property name="${escapeMarkup(name)}" value="${escapeMarkup(value)}"/>`,
  )
  const count = (matches: (result: (typeof results)[number]) => boolean): number =>
    results.filter(matches).length
  return [
    '<?xml version="1.0" encoding="UTF-8"?>',
    `<testsuite name="holdfast-conformance" tests="${results.length}" failures="${count(failsRun)}" skipped="${count(({ outcome }) => outcome === 'skipped' || outcome === 'known')}">`,
    ...['  <properties>', ...properties, '  </properties>'],
    ...cases,
    '</testsuite>\n',
  ].join('\n')
}
