/**
 * Formats a failure as a self-contained bug report: the cause, its usual fix, the history and a replay
 * command. It should make sense to a reader unfamiliar with this tool.
 */
import type { Frame } from '../trace/frames.ts'
import { formatHistory, isLong } from './history.ts'
import { escapeResult, type Finding, type Reported, type TestResult } from './test-result.ts'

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
  const added = result.findings.filter(({ known }) => known === undefined)
  return [
    ...formatFindings(added.map((finding) => ({ result, finding }))),
    ...(result.reason ? [`${result.id} could not do its work: ${result.reason}`] : []),
  ].join('\n\n')
}

/** Names the file system models that allow a finding. */
export const formatFileSystems = ({ fileSystems }: Finding): string =>
  fileSystems.length === 1 ? `${fileSystems[0]} only` : fileSystems.join(', ')

/** A longer command would fill several lines in the middle of a finding. */
const maxInlineReplayLength = 240

/** Formats findings in the given order. Each `Help` is printed once, and long commands follow at the end. */
export function formatFindings(reported: readonly Reported[]): string[] {
  const hasLongReplay = ({ replay }: Finding): boolean => replay.length > maxInlineReplayLength
  const details = reported.map(({ result, finding }) => {
    const first = reported.find((other) => other.finding.remedy === finding.remedy)?.finding
    const help = first === finding ? finding.remedy : `The same as for finding ${first?.id}.`
    const lines = [
      `Finding ${finding.id}: ${finding.cause}`,
      ...formatCall(finding),
      ...(finding.remark === undefined ? [] : [`Note: ${finding.remark}`]),
      ...(finding.remedy === undefined ? [] : [`Help: ${help}`]),
      ...formatEvidence(finding),
      hasLongReplay(finding)
        ? 'Its replay command is long, and follows the findings.'
        : formatReplay(finding),
      ...(isLong(finding) ? ['To see every step, add --html FILE to that command.'] : []),
      `File systems: ${formatFileSystems(finding)}`,
      ...finding.related.map((cause) => `Related: ${cause}`),
    ]
    return [`${result.storage}: ${headlineOf(finding)} (${result.id})`, ...lines].join('\n  ')
  })
  const commands = reported
    .filter(({ finding }) => hasLongReplay(finding))
    .map(({ finding }) => `The command for finding ${finding.id}\n  ${formatReplay(finding)}`)
  return [...details, ...commands]
}

function formatFrame({ function: name, file, line }: Frame): string {
  if (file === undefined) return `${name}`
  return name === undefined ? `${file}:${line}` : `${name} (${file}:${line})`
}

/** Returns the lines that show where the store has made the call that the cause names. */
export const formatCall = ({ call }: Finding): string[] =>
  call === undefined
    ? []
    : [`Call: ${call.text}`, ...call.frames.map((frame) => `  at ${formatFrame(frame)}`)]

/** Returns the lines that show how a finding occurred. */
export const formatEvidence = (finding: Finding): string[] => [
  ...formatHistory(finding, 'brief'),
  ...(finding.directory === undefined ? [] : [`Files: ${finding.directory}`]),
]

export const formatReplay = ({ replay }: Finding): string => `Replay: ${replay}`
