/** A control is a failing history without its faults. If it fails alike, no fault is to blame. */
import type { StepChoices } from '../core/draw.ts'
import type { Event, Violation } from '../core/oracle.ts'
import { choicesForAction } from '../core/run.ts'
import { isHang } from '../core/watchdog.ts'
import type { Target, Trial } from './fault-mode.ts'
import { inProcessMode } from './in-process.ts'
import { describeSymptom, isAlike } from './symptoms.ts'

/** Reading the store after each step of a longer history would take quadratic time. */
const maxObservedSteps = 200
const repeats = 4
/** Many crashes belong to one recording, which is repeated only once for all of them. */
const repeated = new WeakMap<readonly Event[], Trial | undefined>()

/** Returns the steps that `events` show, with the given actions in place of each crash. */
export const toSteps = (events: readonly Event[], ...instead: ('crash' | 'reopen')[]): StepChoices[] =>
  events.flatMap((event) => {
    if (event.kind === 'started' && event.action.kind !== 'crash') return [event.action.choices]
    return event.kind === 'started' || event.kind === 'crashed' ? instead.map(choicesForAction) : []
  })

/** Returns a trial of the `in-process` mode that fails in the same way without any fault, if there is one. */
export async function findFailingControl(target: Target, trial: Trial): Promise<Trial | undefined> {
  const violation = trial.violation as Violation
  if (isHang(violation.text) || trial.events === undefined) return undefined
  const replay = async ([steps, readsRarely]: Control): Promise<Trial> => ({
    ...(await inProcessMode.replay(target, steps, [Number(readsRarely)])),
    mode: inProcessMode,
  })
  // A bug that depends on chance, such as the seed of a hash table, may not show in one short control.
  const whole = await trial.recordingIfErratic?.()
  if (whole !== undefined && !repeated.has(whole))
    for (let count = 0; count < repeats && !repeated.get(whole)?.violation; count++)
      repeated.set(whole, await replay(withReopens(whole)))
  if (whole !== undefined && isAlike(repeated.get(whole)?.violation, violation)) return repeated.get(whole)
  for (const control of listControls(trial.events, trial.needsLoss)) {
    const result = await replay(control)
    if (result.violation && describeMismatch(result.violation) === describeMismatch(violation)) return result
  }
  return undefined
}

type Control = readonly [steps: readonly StepChoices[], readsRarely: boolean]

const withReopens = (events: readonly Event[]): Control => [
  [...toSteps(events, 'reopen'), choicesForAction('reopen')],
  true,
]

function* listControls(events: readonly Event[], needsLoss = false): Generator<Control> {
  // If it needs a loss, the history has already passed with all of its writes.
  if (!needsLoss && toSteps(events).length <= maxObservedSteps) yield [toSteps(events), false]
  if (!needsLoss) yield withReopens(events)
  // The crash may have undone the call that it interrupted.
  const steady = events.filter(({ kind }) => kind !== 'part-durable')
  const completed = steady.filter(({ kind }, at) => kind !== 'started' || steady[at + 1]?.kind !== 'crashed')
  if (completed.length < steady.length) yield withReopens(completed)
}

/** Keeps the wrong key or entry, so that a bug without a fault hides no loss of other data. */
const describeMismatch = (violation: Violation): string => `${describeSymptom(violation)} ${violation.item}`
