/**
 * A control is a rerun of a failing history with its faults removed. If the control fails in the same way,
 * the faults did not cause the failure.
 */
import type { StepChoices } from '../core/draw.ts'
import type { Event, Violation } from '../core/oracle.ts'
import { choicesForAction } from '../core/run.ts'
import type { Target, Trial } from './fault-mode.ts'
import { inProcessMode } from './in-process.ts'
import { describeSymptom, isAlike } from './symptoms.ts'

/** Reading the store after each step of a longer history would take quadratic time. */
const maxObservedSteps = 200
const repeats = 4
/** Many crashes belong to one recording, which is repeated only once for all of them. */
const erraticFailures = new WeakMap<readonly Event[], Trial | undefined>()

/** Returns the steps that `events` show, with the given actions in place of each crash. */
export const toSteps = (events: readonly Event[], ...instead: ('crash' | 'reopen')[]): StepChoices[] =>
  events.flatMap((event) => {
    if (event.kind === 'started' && event.action.kind !== 'crash') return [event.action.choices]
    return event.kind === 'started' || event.kind === 'crashed' ? instead.map(choicesForAction) : []
  })

/** Returns a trial of the `in-process` mode that fails in the same way without any fault, if there is one. */
export async function findFailingControl(target: Target, trial: Trial): Promise<Trial | undefined> {
  const violation = trial.violation as Violation
  if (violation.isHang || trial.events === undefined) return undefined
  if (trial.history !== undefined) {
    if (!erraticFailures.has(trial.history))
      erraticFailures.set(trial.history, await findErraticFailure(target, trial.history))
    const erratic = erraticFailures.get(trial.history)
    if (isAlike(erratic?.violation, violation)) return erratic
  }
  for (const control of listControls(trial.events)) {
    const result = await replay(target, control)
    if (result.violation && describeMismatch(result.violation) === describeMismatch(violation)) return result
  }
  return undefined
}

/**
 * Replays `history` several times without its faults, and returns a failing trial if the outcomes differ. A
 * nondeterministic bug, such as one that depends on the seed of a hash table, can occur in any replay, so
 * replays cannot show whether a fault caused the failure.
 */
async function findErraticFailure(target: Target, history: readonly Event[]): Promise<Trial | undefined> {
  const first = await replay(target, withReopens(history))
  for (let count = 1; count < repeats; count++) {
    const next = await replay(target, withReopens(history))
    if (next.violation?.item !== first.violation?.item) return first.violation ? first : next
  }
  return undefined
}

type Control = readonly [steps: readonly StepChoices[], readsRarely: boolean]

const replay = async (target: Target, [steps, readsRarely]: Control): Promise<Trial> => ({
  ...(await inProcessMode.replay(target, steps, [Number(readsRarely)])),
  mode: inProcessMode,
})

const withReopens = (events: readonly Event[]): Control => [
  [...toSteps(events, 'reopen'), choicesForAction('reopen')],
  true,
]

function* listControls(events: readonly Event[]): Generator<Control> {
  if (toSteps(events).length <= maxObservedSteps) yield [toSteps(events), false]
  yield withReopens(events)
  // The crash may have undone the call that it interrupted.
  const steady = events.filter(({ kind }) => kind !== 'part-durable')
  const completed = steady.filter(({ kind }, at) => kind !== 'started' || steady[at + 1]?.kind !== 'crashed')
  if (completed.length < steady.length) yield withReopens(completed)
}

/**
 * Includes the key or entry that is wrong. Otherwise, a control that loses one key without any fault would be
 * taken to explain the loss of a different key after a fault.
 */
const describeMismatch = (violation: Violation): string => `${describeSymptom(violation)} ${violation.item}`
