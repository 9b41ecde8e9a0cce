/** Turns the events of a failing run into a history that reaches the same states without any fault. */
import { isDeepStrictEqual } from 'node:util'
import type { StepChoices } from '../core/draw.ts'
import { type Action, type Event, isClose, Oracle } from '../core/oracle.ts'
import { choicesForAction } from '../core/run.ts'
import type { AnySubject } from '../core/subject.ts'

export type FaultFreeStep =
  /** `isInDoubt` marks a call that a fault has cut short, if no correct read shows what became of it. */
  | { readonly kind: 'step'; readonly choices: StepChoices; readonly isInDoubt?: boolean }
  /** The place of a crash. */
  | { readonly kind: 'restart' }

interface FaultFreeHistory {
  readonly steps: readonly FaultFreeStep[]
  /** False if a fault has left a state that the steps do not reach, such as half of a batch. */
  readonly isExact: boolean
}

export function removeFaults(subject: AnySubject, events: readonly Event[]): FaultFreeHistory {
  const steps: FaultFreeStep[] = []
  const oracle = new Oracle(subject)
  let isExact = true
  /** The call whose effect is not known yet, and its place among the steps. */
  let open: (Action & { readonly position: number }) | undefined
  for (const event of events) {
    const before = oracle.state
    oracle.record(event)
    if (event.kind === 'started' && event.action.kind !== 'crash' && event.action.kind !== 'reopen') {
      open = { ...event.action, position: steps.length }
      steps.push({ kind: 'step', choices: open.choices, isInDoubt: true })
    } else if (isClose(event)) {
      steps.push({ kind: 'step', choices: choicesForAction('reopen') })
    } else if (event.kind === 'stopping' || event.kind === 'crashed') {
      steps.push({ kind: 'restart' })
    } else if (open && event.kind === 'ended' && !('threw' in event.result)) {
      steps[open.position] = { kind: 'step', choices: open.choices }
      open = undefined
    } else if ('observed' in event && oracle.violation === undefined) {
      const isApplied =
        open?.kind === 'call' && isDeepStrictEqual(oracle.state, subject.apply(before, open.call).state)
      isExact &&= isApplied || isDeepStrictEqual(oracle.state, before)
      // A tick keeps the positions of the later steps, after which their values are named.
      if (open)
        steps[open.position] = { kind: 'step', choices: isApplied ? open.choices : choicesForAction('tick') }
      open = undefined
    }
  }
  return { steps, isExact }
}
