/** Draws a history without any storage: what the model says of each step is what storage should do. */
import { calm, type Step, seeded } from '../core/draw.ts'
import { drawing } from '../core/life.ts'
import type { AnySubject } from '../core/subject.ts'

export interface DrawStepsOptions {
  readonly seed: number
  readonly length: number
  /** The state that the storage is in. Default: blank. */
  readonly start?: unknown
  /** The position of the first step. Default 0. */
  readonly from?: number
}

export function drawSteps(subject: AnySubject, options: DrawStepsOptions): Step[] {
  const { seed, length, start = subject.blank, from = 0 } = options
  const source = seeded(seed)
  const script = drawing(subject, () => calm(source))
  const steps: Step[] = []
  let state = start
  while (steps.length < length) {
    const move = script(state, from + steps.length)
    steps.push(move?.numbers ?? [])
    if (move?.kind === 'call') state = subject.apply(state, move.call).state
  }
  return steps
}
