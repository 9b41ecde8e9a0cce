/**
 * A JUnit XML report with one test case per result. Warnings are the standard error of their test or suite,
 * and notes are the standard output of the suite.
 */
import { escapeMarkup } from './escape-markup.ts'
import { formatProblems } from './failure.ts'
import type { RunReport } from './run-report.ts'
import type { TestResult } from './test-result.ts'

const isFailure = ({ outcome }: TestResult): boolean => outcome === 'failed' || outcome === 'incomplete'
const isSkipped = (result: TestResult): boolean => result.outcome !== 'passed' && !isFailure(result)

export function formatJunit({ results, warnings, notes, host }: RunReport): string {
  const [failures, skipped] = [results.filter(isFailure).length, results.filter(isSkipped).length]
  const lines = [
    '<?xml version="1.0" encoding="UTF-8"?>',
    `<testsuite name="holdfast-conformance" tests="${results.length}" failures="${failures}" skipped="${skipped}">`,
    '  <properties>',
    ...Object.entries(host).map(
      ([name, value]) => `    <property name="${escapeMarkup(name)}" value="${escapeMarkup(value)}"/>`,
    ),
    '  </properties>',
    ...results.map(formatTestCase),
    `${formatLines('system-out', 'note', notes)}${formatWarnings(warnings)}</testsuite>`,
  ]
  return `${lines.join('\n')}\n`
}

function formatTestCase(result: TestResult): string {
  const { storage, id, seconds, warnings } = result
  const attributes = `classname="${escapeMarkup(storage)}" name="${escapeMarkup(id)}" time="${seconds.toFixed(3)}"`
  return `  <testcase ${attributes}>${formatOutcome(result)}${formatWarnings(warnings)}</testcase>`
}

function formatOutcome(result: TestResult): string {
  const { findings, reason } = result
  if (isSkipped(result))
    return `<skipped message="${escapeMarkup(reason ?? findings.map(({ known, cause }) => known || cause).join('; '))}"/>`
  if (!isFailure(result)) return ''
  const message = findings.find(({ known }) => known === undefined)?.cause ?? reason ?? ''
  return `<failure message="${escapeMarkup(message)}">${escapeMarkup(formatProblems(result))}</failure>`
}

const formatWarnings = (warnings: readonly string[]): string => formatLines('system-err', 'warning', warnings)

function formatLines(element: string, label: string, lines: readonly string[]): string {
  const text = lines.map((line) => `${label}: ${line}\n`).join('')
  return text && `<${element}>${escapeMarkup(text)}</${element}>`
}
