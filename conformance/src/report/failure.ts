/**
 * Formats a failure as a self-contained bug report: the calls, the crash point, the violation and a replay
 * command. It should make sense to a reader unfamiliar with this tool.
 */
import type { TestFailure, TestResult } from './test-result.ts'

const headlines: Readonly<Record<TestFailure['violation']['rule'], string>> = {
  lost: 'acknowledged data was lost',
  resurrected: 'deleted or overwritten data was resurrected',
  'phantom-write': 'phantom write: found data that was never written',
  partial: 'an atomic change was partially applied',
  'wrong-result': 'a call returned the wrong result',
  unusable: 'the store is unusable',
}

/** The number of final steps shown first. Earlier steps move to the end of the report. */
const maxLines = 8
const maxLineLength = 400

export function formatTestFailure({ id, storage, failure, reason }: TestResult): string {
  if (failure === undefined)
    return `${id} passed but is listed as a known failure (${reason}). Remove it from the list`
  const { violation, trace, replay, rule } = failure
  const { abbreviate, sizes } = abbreviateValues([...trace, violation.text])
  // Detail lines give the outcome of each unsynced system call.
  const isDetail = (line: string): boolean => /^(lost|persisted|torn): /.test(line)
  const truncate = (line: string): string =>
    line.length > maxLineLength ? `${line.slice(0, maxLineLength)} ...` : line
  const steps = trace
    .filter((line) => !isDetail(line))
    .map((line, at) => `  ${at + 1}. ${truncate(abbreviate(line))}`)
  const earlier = Math.max(0, steps.length - maxLines)
  const details = trace.filter(isDetail).map((line) => `     ${line}`)
  return [
    `${storage}: ${headlines[violation.rule]} (${id})`,
    ...(rule === undefined ? [] : [`  Rule: ${rule}`]),
    ...(earlier > 0 ? [`  (${earlier} earlier steps are below)`] : []),
    ...steps.slice(earlier),
    `  Violation: ${abbreviate(violation.text)}`,
    `  Replay: ${replay}`,
    ...(sizes === '' ? [] : [`  ${sizes}`]),
    ...(details.length > 0 ? ['  Unsynced at the power failure:', ...details] : []),
    ...(earlier > 0 ? ['  Earlier:', ...steps.slice(0, earlier)] : []),
  ].join('\n')
}

/** Abbreviates value names such as `v3.0:16` to letters, and lists any sizes other than 16 bytes. */
function abbreviateValues(texts: readonly string[]): {
  readonly abbreviate: (text: string) => string
  readonly sizes: string
} {
  const pattern = /\bv\d+\.\d+:(\d+)/g
  const names = [...new Set(texts.flatMap((text) => text.match(pattern) ?? []))]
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
        .replaceAll(pattern, letter)
        .replaceAll(/\p{Cc}/gu, (character) => JSON.stringify(character).slice(1, -1)),
    sizes: large.join(', '),
  }
}
