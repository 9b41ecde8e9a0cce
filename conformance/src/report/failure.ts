/**
 * Formats a failure as a self-contained bug report: the cause, its usual fix, the history and a replay
 * command. It should make sense to a reader unfamiliar with this tool.
 */
import { formatHistory, isLong } from './history.ts'
import { escapeResult, type Finding, type TestResult } from './test-result.ts'

const headlines: Readonly<Record<Finding['violation']['rule'], string>> = {
  lost: 'acknowledged data was lost',
  resurrected: 'an acknowledged change was undone',
  'phantom-write': 'the store returned data that was never written',
  partial: 'an atomic change was partially applied',
  'wrong-result': 'a call returned the wrong result',
  unusable: 'the store is unusable',
}

const failureHeadlines: Readonly<Record<NonNullable<Finding['violation']['failure']>, string>> = {
  hang: 'the store hangs',
  open: 'the store does not open',
  read: 'the store cannot be read',
  exit: 'the store crashed',
  call: 'a valid call failed',
  check: 'the checker rejected a crash state',
}

export function headlineOf({ violation: { rule, failure, excess } }: Finding): string {
  if (excess === 'trimmed') return 'trimmed entries are still there'
  return failure === undefined ? headlines[rule] : failureHeadlines[failure]
}

/** Formats everything that keeps a test from passing. */
export function formatProblems(raw: TestResult): string {
  const result = escapeResult(raw)
  const reports = result.findings
    .filter(({ known }) => known === undefined)
    .map((finding) => formatFinding(result, finding))
  return [
    ...reports,
    ...(result.reason ? [`${result.id} could not do its work: ${result.reason}`] : []),
  ].join('\n\n')
}

/** Names the file system models that allow a finding. */
export const formatFileSystems = ({ fileSystems }: Finding): string =>
  fileSystems.length === 1 ? `${fileSystems[0]} only` : fileSystems.join(', ')

export function formatFinding({ id, storage }: TestResult, finding: Finding): string {
  const lines = [
    `Finding ${finding.id}: ${finding.cause}`,
    ...(finding.remedy === undefined ? [] : [`Help: ${finding.remedy}`]),
    ...formatEvidence(finding),
    ...(isLong(finding) ? ['To see every step, add --html FILE to that command.'] : []),
    `File systems: ${formatFileSystems(finding)}`,
    ...finding.related.map((cause) => `Related: ${cause}`),
  ]
  return [`${storage}: ${headlineOf(finding)} (${id})`, ...lines].join('\n  ')
}

/** Returns the lines that show how a finding occurred and how to reproduce it. */
export const formatEvidence = (finding: Finding): string[] => [
  ...formatHistory(finding, 'brief'),
  ...(finding.directory === undefined ? [] : [`Files: ${finding.directory}`]),
  `Replay: ${finding.replay}`,
]
