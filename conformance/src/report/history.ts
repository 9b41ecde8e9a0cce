/** Formats the history of a finding, in the order in which it happened, and the violation at its end. */
import { isPlainCall } from '../core/format-events.ts'
import { smallValueBytes } from '../core/values.ts'
import type { Finding } from './test-result.ts'

/** Of a longer history, a brief report shows only the steps that matter. */
const maxBriefSteps = 12
const lastSteps = 3
const maxBriefSizes = 6
const maxChanges = 14
const maxLineLength = 400
const valuePattern = /\bv\d+\.\d+:\d+/g

/** A trace ends with the fate of each change that was unsynced at its last power failure. */
const isChange = (line: string): boolean => /^(lost|persisted|torn): /.test(line)

export const isLong = ({ trace }: Finding): boolean =>
  trace.filter((line) => !isChange(line)).length > maxBriefSteps

export function formatHistory(finding: Finding, extent: 'brief' | 'whole'): string[] {
  const { trace, violation } = finding
  const steps = trace.filter((line) => !isChange(line))
  const isShown = extent === 'brief' && isLong(finding) ? findKeySteps(steps, finding) : steps.map(() => true)
  const powerFailure = steps.findLastIndex((step) => step.startsWith('power failure'))
  const lines = steps.flatMap((step, at) => {
    if (at === powerFailure) return [`${at + 1}. ${step}`, ...formatChanges(trace.filter(isChange))]
    if (isShown[at]) return `${at + 1}. ${shorten(step)}`
    if (isShown[at + 1] === false) return []
    const first = isShown.lastIndexOf(true, at) + 1
    return `${first + 1}-${at + 1}. (${at + 1 - first} more calls)`
  })
  lines.push(
    `Violation: ${violation.text}`,
    ...(violation.stack?.split('\n') ?? []).map((line) => `   ${line}`),
  )
  const values = valuesIn(lines.join('\n'))
  const sizes = formatSizes(
    values,
    valuesIn(violation.text),
    extent === 'brief' ? maxBriefSizes : values.length,
  )
  return [...lines, ...sizes].map((line) =>
    line
      .replaceAll(valuePattern, (value) => letterOf(values.indexOf(value)))
      .replaceAll(/\p{Cc}/gu, (character) => JSON.stringify(character).slice(1, -1)),
  )
}

/**
 * Returns for each step whether it matters: every fault, error and restart, the call before each of those,
 * the calls with the values that the violation names, the call that made the first lost change, and the last
 * steps.
 */
function findKeySteps(steps: readonly string[], finding: Finding): boolean[] {
  const named = valuesIn(finding.violation.text)
  const culpritAt = findCallOfFirstLoss(steps, finding)
  const matters = steps.map(
    (step, at) =>
      at === culpritAt ||
      at >= steps.length - lastSteps ||
      !steps.slice(at, at + 2).every(isPlainCall) ||
      valuesIn(step).some((value) => named.includes(value)),
  )
  // Leaving a single step out would save no line.
  return matters.map((isKey, at) => isKey || (matters[at - 1] !== false && matters[at + 1] !== false))
}

function findCallOfFirstLoss(steps: readonly string[], { timeline = [] }: Finding): number | undefined {
  const firstLoss = timeline.findIndex(({ fate }) => fate !== undefined)
  const calls = timeline.slice(0, firstLoss + 1).filter(({ kind }) => kind === 'call')
  const text = calls.at(-1)?.text
  if (text === undefined) return undefined
  // Calls without values, such as two deletes of one key, look alike, so they are told apart by their order.
  const twins = [...steps.keys()].filter((at) => steps[at]?.startsWith(text))
  return twins[calls.filter((call) => call.text === text).length - 1]
}

function formatChanges(changes: readonly string[]): string[] {
  const shown = changes
    .filter((line) => changes.length <= maxChanges || !line.startsWith('persisted'))
    .slice(0, maxChanges)
  const omitted = changes.length - shown.length
  return [...shown, ...(omitted > 0 ? [`and ${omitted} more`] : [])].map((line) => `     ${line}`)
}

/** Cuts the arguments of a long call. What happened to the call follows them, and is always kept. */
function shorten(step: string): string {
  const end = step.search(/\)( |$)/)
  if (end <= maxLineLength) return step
  // Cut at spaces, because half of a value's name would look like another value.
  const [head, tail] = [step.indexOf(' ', maxLineLength / 2), step.lastIndexOf(' ', end - maxLineLength / 4)]
  return `${step.slice(0, head)} ...${step.slice(tail)}`
}

/** Lists the distinct values in a text. A value is named like `v3.0:16`, where 16 is its size in bytes. */
const valuesIn = (text: string): string[] => [...new Set(text.match(valuePattern))]

const sizeOf = (value: string): number => Number(value.split(':')[1])

const letterOf = (at: number): string =>
  `${String.fromCharCode(65 + (at % 26))}${at < 26 ? '' : Math.floor(at / 26)}`

/**
 * Of more than `maxCount` unusual sizes, gives those of the values that the violation names, and then the
 * largest.
 */
function formatSizes(values: readonly string[], named: readonly string[], maxCount: number): string[] {
  const chosen = values
    .filter((value) => sizeOf(value) !== smallValueBytes)
    .sort((a, b) => Number(named.includes(b)) - Number(named.includes(a)) || sizeOf(b) - sizeOf(a))
    .slice(0, maxCount)
  if (chosen.length === 0) return []
  const sizes = values.filter((value) => chosen.includes(value)).map((value) => `${value} = ${sizeOf(value)}`)
  const others = [...new Set(values.filter((value) => !chosen.includes(value)).map(sizeOf))]
  if (others.length > 0) sizes.push(`the others ${others.length > 1 ? 'up to' : '='} ${Math.max(...others)}`)
  return [`Sizes in bytes: ${sizes.join(', ')}`]
}
