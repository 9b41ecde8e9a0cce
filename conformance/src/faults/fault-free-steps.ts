/** Turns the events of a failing run into a history that reaches the same states without any fault. */
import { recorded, type StepChoices, seeded, withoutFault } from '../core/draw.ts'
import { type Event, isClose, Oracle } from '../core/oracle.ts'
import { choicesForAction, drawScript } from '../core/run.ts'
import type { AnySubject } from '../core/subject.ts'

export type FaultFreeStep =
  /** `isInDoubt` marks a step that a fault has cut short, if no correct read shows what became of it. */
  | { readonly kind: 'step'; readonly choices: StepChoices; readonly isInDoubt?: boolean }
  /** The place of a crash. */
  | { readonly kind: 'restart' }

interface FaultFreeHistory {
  readonly steps: readonly FaultFreeStep[]
  /** False if a fault has left a state that the steps do not reach, such as a new term without its vote. */
  readonly isExact: boolean
}

/** A step whose effect is not known yet. */
interface OpenStep {
  readonly choices: StepChoices
  /** Its place in the fault-free history. */
  readonly position: number
  /** Its place in the failing history, if it is a call. */
  readonly at?: number
}

/** Stands for a step without effect. It keeps the positions of the later steps, after which values are named. */
const nothing = choicesForAction('tick')

export function removeFaults(subject: AnySubject, events: readonly Event[]): FaultFreeHistory {
  const steps: FaultFreeStep[] = []
  const oracle = new Oracle(subject)
  let isExact = true
  let open: OpenStep[] = []
  function start(step: Omit<OpenStep, 'position'>): void {
    open.push({ ...step, position: steps.length })
    steps.push({ kind: 'step', choices: step.choices, isInDoubt: true })
  }
  function finish(step: OpenStep, choices = step.choices): void {
    open = open.filter((other) => other !== step)
    steps[step.position] = { kind: 'step', choices }
  }
  for (const event of events) {
    const before = oracle.state
    oracle.record(event)
    const call = open.find(({ at }) => at !== undefined)
    const closes = open.filter((step) => step !== call)
    if (event.kind === 'started' && event.action.kind !== 'crash' && event.action.kind !== 'reopen')
      start({ choices: event.action.choices, at: event.at })
    else if (isClose(event)) start({ choices: choicesForAction('reopen') })
    else if (event.kind === 'stopping' || event.kind === 'crashed') steps.push({ kind: 'restart' })
    else if (event.kind === 'reopening') for (const close of closes) finish(close)
    else if (call && event.kind === 'ended' && !('threw' in event.result)) finish(call)
    else if ('observed' in event && oracle.violation === undefined) {
      const equivalent = findEquivalent(subject, call, before, oracle.state)
      isExact &&= equivalent !== undefined
      if (call) finish(call, equivalent)
      for (const close of closes) finish(close, nothing)
    }
  }
  return { steps, isExact }
}

/** No batch of an ordinary call has more values. */
const maxBatchLength = 4
/** The number of random steps to try, which find a truncation for half of a replacement, for example. */
const randomSteps = 300

/**
 * Searches the model for a step that changes the same keys or entries as an interrupted call has: the whole call,
 * nothing, the call with a shorter batch, or another call. The last two may write other values there.
 */
function findEquivalent(
  subject: AnySubject,
  call: OpenStep | undefined,
  before: unknown,
  after: unknown,
): StepChoices | undefined {
  const { choices = nothing, at = 0 } = call ?? {}
  const shorter = choices.flatMap((choice, position) =>
    Array.from({ length: Math.min(choice, maxBatchLength) }, (_, lower) => choices.with(position, lower)),
  )
  const sources = [
    ...[choices, nothing, ...shorter].map(recorded),
    ...Array.from({ length: randomSteps }, (_, seed) => withoutFault(seeded(seed))),
  ]
  const old = subject.observe(before)
  const changesIn = (state: unknown): string =>
    Object.entries(subject.observe(state))
      .map(([name, value]) => `${name} ${typeof value === 'number' ? value : value === old[name]}`)
      .join()
  const wanted = changesIn(after)
  for (const source of sources) {
    const action = drawScript(subject, () => source)(before, at)
    const state = action?.kind === 'call' ? subject.apply(before, action.call).state : before
    if (changesIn(state) === wanted) return action?.choices
  }
  return undefined
}
