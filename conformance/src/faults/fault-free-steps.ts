/** Turns the events of a failing run into a history that reaches the same states without any fault. */
import { isDeepStrictEqual } from 'node:util'
import { recorded, type StepChoices } from '../core/draw.ts'
import { type Event, Oracle } from '../core/oracle.ts'
import { choicesForAction, drawScript } from '../core/run.ts'
import type { AnySubject } from '../core/subject.ts'

export type FaultFreeStep =
  /** `isInDoubt` marks a call that a fault has cut short, if no correct read shows what became of it. */
  | { readonly kind: 'step'; readonly choices: StepChoices; readonly isInDoubt?: boolean }
  /** The place of a crash. */
  | { readonly kind: 'restart' }

/** A call whose effect is not known yet. */
interface OpenCall {
  readonly choices: StepChoices
  readonly at: number
  /** The model state in which it started. */
  readonly before: unknown
  /** Its place among the steps. */
  readonly position: number
}

export function listFaultFreeSteps(subject: AnySubject, events: readonly Event[]): FaultFreeStep[] {
  const steps: FaultFreeStep[] = []
  const oracle = new Oracle(subject)
  let call: OpenCall | undefined
  for (const event of events) {
    oracle.record(event)
    if (event.kind === 'started' && event.action.kind !== 'crash' && event.action.kind !== 'reopen') {
      const { choices } = event.action
      call = { choices, at: event.at, before: oracle.state, position: steps.length }
      steps.push({ kind: 'step', choices, isInDoubt: true })
    } else if (event.kind === 'stopping' && event.how === 'close') {
      steps.push({ kind: 'step', choices: choicesForAction('reopen') })
    } else if (event.kind === 'stopping' || event.kind === 'crashed') {
      steps.push({ kind: 'restart' })
    } else if (call && event.kind === 'ended' && !('threw' in event.result)) {
      steps[call.position] = { kind: 'step', choices: call.choices }
      call = undefined
    } else if (call && 'observed' in event && oracle.violation === undefined) {
      steps[call.position] = { kind: 'step', choices: findEquivalent(subject, call, oracle.state) }
      call = undefined
    }
  }
  return steps
}

/** No batch of an ordinary call has more values. */
const maxBatchLength = 4

/**
 * Returns the step that does what an interrupted call has done: the whole call, nothing, or the call with a shorter
 * batch. A shorter batch may draw other values, so the same keys or indexes are enough if no step matches exactly.
 */
function findEquivalent(subject: AnySubject, { choices, at, before }: OpenCall, after: unknown): StepChoices {
  const smaller = choices.flatMap((choice, position) =>
    Array.from({ length: Math.min(choice, maxBatchLength) }, (_, lower) => choices.with(position, lower)),
  )
  const candidates = [choices, choicesForAction('tick'), ...smaller]
  const observe = (step: StepChoices) => {
    const { call } = drawScript(subject, () => recorded(step))(before, at) ?? {}
    return subject.observe(call === undefined ? before : subject.apply(before, call).state)
  }
  const wanted = subject.observe(after)
  return (
    candidates.find((step) => isDeepStrictEqual(observe(step), wanted)) ??
    candidates.find((step) => isDeepStrictEqual(Object.keys(observe(step)), Object.keys(wanted))) ??
    choices
  )
}
