/** Formats the history of a finding, in the order in which it happened, and the violation at its end. */
import { escapeLine } from '../core/terminal.ts'
import { formatStep, type TraceStep } from '../core/trace-steps.ts'
import { smallValueBytes } from '../core/values.ts'
import type { Finding } from './test-result.ts'

/** Of a longer history, a brief report shows only the steps that matter. */
const maxBriefSteps = 12
const lastSteps = 3
/** These may remove the data that returns much later. */
const callsAfterRestart = 2
const maxBriefSizes = 6
const maxChanges = 14
const maxLineLength = 400
const valuePattern = /\bv\d+\.\d+:\d+/g

const stepsOf = ({ trace }: Finding): TraceStep[] => trace.filter(({ kind }) => kind !== 'change')

const isPlainCall = (step: TraceStep): boolean =>
  step.kind === 'call' && step.hasSucceeded && step.faults.length === 0

export const isLong = (finding: Finding): boolean => stepsOf(finding).length > maxBriefSteps

export function formatHistory(finding: Finding, extent: 'brief' | 'whole'): string[] {
  const { trace, violation } = finding
  const steps = stepsOf(finding)
  const isShown = extent === 'brief' && isLong(finding) ? findKeySteps(steps, finding) : steps.map(() => true)
  const powerFailure = steps.findLastIndex(({ kind }) => kind === 'power failure')
  const lines = steps.flatMap((step, at) => {
    if (at === powerFailure) return [`${at + 1}. ${step.text}`, ...formatChanges(trace)]
    if (isShown[at]) return `${at + 1}. ${formatStep(shorten(step))}`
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
    escapeLine(line.replaceAll(valuePattern, (value) => letterOf(values.indexOf(value)))),
  )
}

/**
 * Returns for each step whether it matters: every fault, error and restart, the call before each of those,
 * the first calls after a restart, the calls with the values that the violation names, the call that made the first
 * lost change, and the last steps.
 */
function findKeySteps(steps: readonly TraceStep[], finding: Finding): boolean[] {
  const named = valuesIn(finding.violation.text)
  const culpritAt = findCallOfFirstLoss(steps, finding)
  const matters = steps.map(
    (step, at) =>
      at === culpritAt ||
      at >= steps.length - lastSteps ||
      steps.slice(Math.max(0, at - callsAfterRestart), at).some(({ kind }) => kind === 'restart') ||
      !steps.slice(at, at + 2).every(isPlainCall) ||
      valuesIn(formatStep(step)).some((value) => named.includes(value)),
  )
  // Leaving a single step out would save no line.
  return matters.map((isKey, at) => isKey || (matters[at - 1] !== false && matters[at + 1] !== false))
}

function findCallOfFirstLoss(steps: readonly TraceStep[], { timeline = [] }: Finding): number | undefined {
  const firstLoss = timeline.findIndex(({ fate }) => fate !== undefined)
  const calls = timeline.slice(0, firstLoss + 1).filter(({ kind }) => kind === 'call')
  const text = calls.at(-1)?.text
  if (text === undefined) return undefined
  // Calls without values, such as two deletes of one key, look alike, so they are told apart by their order.
  const twins = [...steps.keys()].filter((at) => steps[at]?.text.startsWith(text))
  return twins[calls.filter((call) => call.text === text).length - 1]
}

function formatChanges(trace: readonly TraceStep[]): string[] {
  const changes = trace.filter((step) => step.kind === 'change')
  const shown = changes
    .filter(({ fate }) => changes.length <= maxChanges || fate !== 'persisted')
    .slice(0, maxChanges)
    .map(formatStep)
  const omitted = changes.length - shown.length
  return [...shown, ...(omitted > 0 ? [`and ${omitted} more`] : [])].map((line) => `     ${line}`)
}

/** Cuts the arguments of a long call. */
function shorten(step: TraceStep): TraceStep {
  const { kind, text } = step
  if (kind !== 'call' || text.length <= maxLineLength) return step
  // Cut at spaces, because half of a value's name would look like another value.
  const head = text.indexOf(' ', maxLineLength / 2)
  const tail = text.lastIndexOf(' ', text.length - maxLineLength / 4)
  return { ...step, text: `${text.slice(0, head)} ...${text.slice(tail)}` }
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
