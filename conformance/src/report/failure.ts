/**
 * Formats a failure as a self-contained bug report: the calls, the crash point, the violation and a replay
 * command. It should make sense to a reader unfamiliar with this tool.
 */
import type { Finding, TestResult } from './test-result.ts'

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
export function formatProblems(result: TestResult): string {
  const reports = result.findings
    .filter(({ known }) => known === undefined)
    .map((finding) => formatFinding(result, finding))
  return [
    ...reports,
    ...(result.reason ? [`${result.id} could not do its work: ${result.reason}`] : []),
  ].join('\n\n')
}

/** The number of final steps shown first. Earlier steps move to the end of the report. */
const maxLines = 14
/** Of more earlier steps, only those with the violation's values are shown. The JSON report lists them all. */
const maxEarlierLines = 100
const maxLineLength = 400
const valuePattern = /\bv\d+\.\d+:\d+/g

/** Names the file system models that allow a finding. */
export const formatFileSystems = ({ fileSystems }: Finding): string =>
  fileSystems.length === 1 ? `${fileSystems[0]} only` : fileSystems.join(', ')

export function formatFinding({ id, storage }: TestResult, finding: Finding): string {
  const lines = [
    `Finding ${finding.id}: ${finding.cause}`,
    ...(finding.remedy === undefined ? [] : [`Help: ${finding.remedy}`]),
    ...finding.related.map((cause) => `Related: ${cause}`),
    `File systems: ${formatFileSystems(finding)}`,
    ...formatEvidence(finding),
  ]
  return [`${storage}: ${headlineOf(finding)} (${id})`, ...lines].join('\n  ')
}

/** Returns the lines that show how a finding occurred and how to reproduce it. */
export function formatEvidence(finding: Finding): string[] {
  const { violation, replay, directory } = finding
  const trace = finding.trace.map((line) =>
    line.length > maxLineLength ? `${line.slice(0, 200)} ... ${line.slice(-190)}` : line,
  )
  // Detail lines give the outcome of each unsynced system call.
  const isDetail = (line: string): boolean => /^(lost|persisted|torn): /.test(line)
  const numbered = trace.filter((line) => !isDetail(line)).map((line, at) => `${at + 1}. ${line}`)
  const named = violation.text.match(valuePattern) ?? []
  const isEssential = (line: string, at: number): boolean =>
    at >= numbered.length - maxLines || named.some((name) => line.includes(name))
  const listed = numbered.length > maxLines + maxEarlierLines ? numbered.filter(isEssential) : numbered
  const { abbreviate, sizes } = abbreviateValues([...listed, violation.text])
  const steps = listed.map(abbreviate)
  const earlier = Math.max(0, steps.length - maxLines)
  const unsynced = trace.filter(isDetail)
  const shown = unsynced
    .filter((line) => unsynced.length <= maxLines || !line.startsWith('persisted'))
    .slice(0, maxLines)
  const omitted = unsynced.length - shown.length
  const details = [...shown, ...(omitted > 0 ? [`and ${omitted} more`] : [])].map((line) => `   ${line}`)
  return [
    ...(earlier > 0 ? [`(${earlier} earlier steps are below)`] : []),
    ...steps.slice(earlier),
    `Violation: ${abbreviate(violation.text)}`,
    ...(violation.stack?.split('\n') ?? []).map((line) => `   ${abbreviate(line)}`),
    `Replay: ${replay}`,
    ...(directory === undefined ? [] : [`Files: ${directory}`]),
    ...(sizes === '' ? [] : [sizes]),
    ...(details.length > 0 ? ['Unsynced at the power failure:', ...details] : []),
    ...(earlier > 0 ? ['Earlier:', ...steps.slice(0, earlier)] : []),
  ]
}

/** Abbreviates value names such as `v3.0:16` to letters, and lists any sizes other than 16 bytes. */
function abbreviateValues(texts: readonly string[]): {
  readonly abbreviate: (text: string) => string
  readonly sizes: string
} {
  const names = [...new Set(texts.flatMap((text) => text.match(valuePattern) ?? []))]
  const letter = (name: string): string => {
    const at = names.indexOf(name)
    return `${String.fromCharCode(65 + (at % 26))}${at < 26 ? '' : Math.floor(at / 26)}`
  }
  const large = names
    .filter((name) => !name.endsWith(':16'))
    .map((name) => `${letter(name)} is ${name.split(':')[1]} bytes`)
  return {
    abbreviate: (text) =>
      text
        .replaceAll(valuePattern, letter)
        .replaceAll(/\p{Cc}/gu, (character) => JSON.stringify(character).slice(1, -1)),
    sizes: large.join(', '),
  }
}
