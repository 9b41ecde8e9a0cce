/** Generates a fault-free history from the model alone, without opening a store. */
import {
  bulkSteps,
  type Extreme,
  type Source,
  type StepChoices,
  seeded,
  withExtreme,
  withoutFault,
} from './draw.ts'
import type { Action, Event } from './oracle.ts'
import { choicesForAction, choicesForBulkCall, drawScript } from './run.ts'
import type { AnySubject } from './subject.ts'
import { largeValueBytes } from './values.ts'

interface DrawStepsOptions {
  readonly seed: number
  readonly length: number
  /** The initial model state. Default: an empty store. */
  readonly start?: unknown
  /** The position of the first step. Default 0. */
  readonly from?: number
  /** An edge case to include once. The history grows beyond `length` if that is needed to reach it. */
  readonly extreme?: Extreme
  /** The number of steps that precede the edge case, at least. Default 0. */
  readonly stepsBeforeExtreme?: number
  /** Actions to leave out. */
  readonly without?: readonly string[]
}

/** A model that has not offered an edge case within this many extra steps does not have it. */
const maxExtraSteps = 50
const maxRedraws = 10_000

export const hasLargeValue = (action: Action | undefined): boolean =>
  JSON.stringify(action).includes(`:${largeValueBytes}"`)

export function drawSteps(subject: AnySubject, options: DrawStepsOptions): StepChoices[] {
  const { seed, length, start = subject.initial, from = 0, stepsBeforeExtreme = 0 } = options
  const steps: StepChoices[] = []
  let wanted = options.extreme
  const endsLarge = wanted === 'large value' && stepsBeforeExtreme === length - 1
  const source = withExtreme(seeded(seed), (offered) => {
    // Make all values of a last step large, because the sync of a small one could cover the others.
    const isDue = offered === wanted || (offered === 'large value' && endsLarge)
    if (!isDue || steps.length < stepsBeforeExtreme) return false
    wanted = undefined
    return true
  })
  const script = drawScript(subject, () => withoutFault(source))
  let state = start
  let redraws = 0
  while (steps.length < length + (wanted === undefined ? 0 : maxExtraSteps)) {
    const action = script(state, from + steps.length)
    if (options.without?.includes(action?.kind ?? '')) continue
    // The models of Holdfast's own interfaces offer no edge cases, but draw a large value by chance.
    if (wanted === 'large value' && steps.length >= stepsBeforeExtreme && redraws++ < maxRedraws) {
      if (!hasLargeValue(action)) continue
      wanted = undefined
    }
    steps.push(action?.choices ?? [])
    if (action?.kind === 'call') state = subject.apply(state, action.call).state
  }
  return wanted === undefined ? steps : steps.slice(0, length)
}

/** The histories that fault modes cycle through. `share` is lower for those that are expensive to check. */
const shapes = [
  // The large value comes last, because even the smallest budget cuts the power after the last call.
  { length: 11, share: 0.6, extreme: 'large value', stepsBeforeExtreme: 10 },
  { length: 30, share: 1, extreme: 'high index' },
  { length: 30, share: 1 },
  { length: 100, share: 1 },
  { length: 10, share: 0.1, extreme: 'many entries' },
  // The huge value comes late, so that earlier data is at stake and few calls have to copy it.
  { length: 5, share: 0.06, extreme: 'huge value', stepsBeforeExtreme: 3 },
] as const

/** Draws history number `at` of a test. */
export function drawHistory(
  subject: AnySubject,
  draw: Source,
  at: number,
): { steps: StepChoices[]; share: number } {
  const shape = shapes[at % shapes.length] ?? shapes[0]
  return { steps: drawSteps(subject, { ...shape, seed: draw(2 ** 32) }), share: shape.share }
}

/** Draws a history that is long enough to reach a store's compaction, with over 2,000 keys or entries. */
export function drawLongHistory(draw: Source): StepChoices[] {
  return [...Array(bulkSteps).fill(choicesForBulkCall(draw(2 ** 32))), choicesForAction('reopen')]
}

/**
 * Draws calls for a recovered store. The history often reopens the store after the first call, before later
 * ones can mask corruption.
 */
export function drawContinuation(
  subject: AnySubject,
  seed: number,
  start: unknown,
  from: number,
): StepChoices[] {
  const draw = seeded(~seed)
  const length = [1, 1, 2, 3, 8][draw(5)] ?? 1
  const calls = drawSteps(subject, {
    seed,
    length,
    start,
    from,
    without: ['reopen', 'crash', 'wait', 'tick'],
  })
  return [...calls, choicesForAction(draw(8) === 0 ? 'crash' : 'reopen')]
}

const maxRedrawsPerCall = 50
export const stepsPerRepeatedCall = 2

/**
 * Draws calls for a store that must repeat a step which a crash has interrupted. The first calls remove data, and
 * the others do not write it again, so that it shows if that data returns. Fewer calls are a prefix of more.
 * A tick follows each call, so that a store which compacts in the background gets to do so.
 */
export function drawRepetition(
  subject: AnySubject,
  { seed, length, start, from }: Required<Pick<DrawStepsOptions, 'seed' | 'length' | 'start' | 'from'>>,
): StepChoices[] {
  const source = seeded(seed)
  const script = drawScript(subject, () => withoutFault(source))
  const removalCount = 1 + source(2)
  const [steps, removals]: [StepChoices[], unknown[]] = [[], []]
  let state = start
  const countItems = (counted: unknown): number => Object.keys(subject.observe(counted)).length
  const isWanted = (call: unknown): boolean =>
    steps.length < removalCount
      ? countItems(subject.apply(state, call).state) < countItems(state)
      : !removals.some((removal) => subject.restores?.(call, removal))
  for (let redraws = 0; steps.length < length;) {
    const { kind, call, choices } = script(state, from + stepsPerRepeatedCall * steps.length) as Action
    if (kind !== 'call' || (redraws++ < maxRedrawsPerCall && !isWanted(call))) continue
    if (steps.length < removalCount) removals.push(call)
    steps.push(choices)
    state = subject.apply(state, call).state
    redraws = 0
  }
  return [...steps.flatMap((step) => [step, choicesForAction('tick')]), choicesForAction('reopen')]
}

/** Returns the steps that `events` show, with the given actions in place of each crash. */
export const toSteps = (events: readonly Event[], ...instead: ('crash' | 'reopen')[]): StepChoices[] =>
  events.flatMap((event) => {
    if (event.kind === 'started' && event.action.kind !== 'crash') return [event.action.choices]
    return event.kind === 'started' || event.kind === 'crashed' ? instead.map(choicesForAction) : []
  })
