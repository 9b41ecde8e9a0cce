/** Generates a fault-free history from the model alone, without opening a store. */
import {
  type Extreme,
  type Source,
  type StepChoices,
  seeded,
  withExtreme,
  withoutFault,
} from '../core/draw.ts'
import { choicesForAction, drawScript } from '../core/run.ts'
import type { AnySubject } from '../core/subject.ts'

interface DrawStepsOptions {
  readonly seed: number
  readonly length: number
  /** The initial model state. Default: an empty store. */
  readonly start?: unknown
  /** The position of the first step. Default 0. */
  readonly from?: number
  readonly extreme?: Extreme
  /** Actions to leave out. */
  readonly without?: readonly string[]
}

export function drawSteps(subject: AnySubject, options: DrawStepsOptions): StepChoices[] {
  const { seed, length, start = subject.initial, from = 0 } = options
  const source = withExtreme(seeded(seed), options.extreme)
  const script = drawScript(subject, () => withoutFault(source))
  const steps: StepChoices[] = []
  let state = start
  while (steps.length < length) {
    const action = script(state, from + steps.length)
    if (options.without?.includes(action?.kind ?? '')) continue
    steps.push(action?.choices ?? [])
    if (action?.kind === 'call') state = subject.apply(state, action.call).state
  }
  return steps
}

/** The histories that fault modes cycle through. `share` is lower for those that are expensive to check. */
const shapes = [
  { length: 10, share: 0.6 },
  { length: 30, share: 1, extreme: 'high index' },
  { length: 30, share: 1 },
  { length: 100, share: 1 },
  { length: 10, share: 0.1, extreme: 'many entries' },
  { length: 5, share: 0.06, extreme: 'huge value' },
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
