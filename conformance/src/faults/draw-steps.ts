/** Generates a fault-free history from the model alone, without opening a store. */
import { type StepChoices, seeded, withoutFault } from '../core/draw.ts'
import { drawScript } from '../core/run.ts'
import type { AnySubject } from '../core/subject.ts'

interface DrawStepsOptions {
  readonly seed: number
  readonly length: number
  /** The initial model state. Default: an empty store. */
  readonly start?: unknown
  /** The position of the first step. Default 0. */
  readonly from?: number
}

export function drawSteps(subject: AnySubject, options: DrawStepsOptions): StepChoices[] {
  const { seed, length, start = subject.initial, from = 0 } = options
  const source = seeded(seed)
  const script = drawScript(subject, () => withoutFault(source))
  const steps: StepChoices[] = []
  let state = start
  while (steps.length < length) {
    const action = script(state, from + steps.length)
    steps.push(action?.choices ?? [])
    if (action?.kind === 'call') state = subject.apply(state, action.call).state
  }
  return steps
}
