/** A control is a failing history without its faults. If it fails alike, no fault is to blame. */
import type { StepChoices } from '../core/draw.ts'
import type { Event, Violation } from '../core/oracle.ts'
import { choicesForAction } from '../core/run.ts'
import { isHang } from '../core/watchdog.ts'
import type { Target, Trial } from './fault-mode.ts'
import { inProcessMode } from './in-process.ts'
import { isAlike } from './symptoms.ts'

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

/** Returns a trial of the `in-process` mode that has the same symptom without any fault, if there is one. */
export async function findFailingControl(target: Target, trial: Trial): Promise<Trial | undefined> {
  const violation = trial.violation as Violation
  if (isHang(violation.text)) return undefined
  for await (const control of runControls(target, trial))
    if (control && isAlike(control.violation, violation))
      return { ...control, mode: inProcessMode, counts: trial.counts }
  return undefined
}

async function* runControls(target: Target, trial: Trial): AsyncGenerator<Trial | undefined> {
  const withReopens = (events: readonly Event[]) =>
    inProcessMode.replay(target, [...toSteps(events, 'reopen'), choicesForAction('reopen')], [1])
  // A bug that depends on chance, such as the seed of a hash table, may not show in one short control.
  const whole = await trial.recordingIfErratic?.()
  if (whole !== undefined && !repeated.has(whole))
    for (let count = 0; count < repeats && !repeated.get(whole)?.violation; count++)
      repeated.set(whole, await withReopens(whole))
  yield whole && repeated.get(whole)
  if (trial.events === undefined) return
  const steps = toSteps(trial.events)
  if (steps.length <= maxObservedSteps) yield await inProcessMode.replay(target, steps, [])
  yield await withReopens(trial.events)
  // The crash may have undone the call that it interrupted.
  const steady = trial.events.filter(({ kind }) => kind !== 'part-durable')
  const completed = steady.filter(({ kind }, at) => kind !== 'started' || steady[at + 1]?.kind !== 'crashed')
  if (completed.length < steady.length) yield await withReopens(completed)
}
