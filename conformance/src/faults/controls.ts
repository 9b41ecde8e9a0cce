/**
 * A control is a rerun of a failing history with its faults removed. If the control fails in the same way,
 * the faults did not cause the failure.
 */
import type { StepChoices } from '../core/draw.ts'
import type { Event, Violation } from '../core/oracle.ts'
import { choicesForAction } from '../core/run.ts'
import { toSteps } from './draw-steps.ts'
import type { Target, Trial } from './fault-mode.ts'
import { inProcessMode } from './in-process.ts'
import { noCrash, powerLossMode } from './power-loss.ts'
import { describeSymptom, isAlike } from './symptoms.ts'

/** Reading the store after each step of a longer history would take quadratic time. */
const maxObservedSteps = 200
const repeats = 4

/**
 * Returns a trial that fails in the same way without any fault, if there is one. It has `isErratic` set if it does
 * so only sometimes.
 */
export async function findFailingControl(target: Target, trial: Trial): Promise<Trial | undefined> {
  const { events } = trial
  const violation = trial.violation as Violation
  if (events === undefined) return undefined
  const isSame = (result: Trial): boolean =>
    describeMismatch(result.violation) === describeMismatch(violation)
  for (const control of listControls(events)) {
    const result = await replay(target, control)
    if (isSame(result)) return result
  }
  const erratic = await findErraticFailure(target, withReopens(events), violation)
  if (erratic !== undefined) return { ...erratic, isErratic: true }
  if (target.recorder === undefined) return undefined
  // A recorder slows the syncs down, so overlapping calls may reach an order there that is rare without it.
  const recorded = await powerLossMode.replay(target, withReopens(events)[0], noCrash)
  return isSame(recorded) ? { ...recorded, mode: powerLossMode } : undefined
}

/**
 * Replays a control several times. If the outcomes differ, returns one that is like `violation`. A race can be
 * likely enough to strike in every run with the fault, and still miss a single control.
 */
async function findErraticFailure(
  target: Target,
  control: Control,
  violation: Violation,
): Promise<Trial | undefined> {
  const results: Trial[] = []
  while (results.length < repeats) results.push(await replay(target, control))
  const outcomes = new Set(results.map((result) => describeMismatch(result.violation)))
  return outcomes.size > 1 ? results.find((result) => isAlike(result.violation, violation)) : undefined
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
const describeMismatch = (violation: Violation | undefined): string | undefined =>
  violation && `${describeSymptom(violation)} ${violation.item}`
