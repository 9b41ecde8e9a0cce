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
import { isAlike, isSameMismatch } from './symptoms.ts'

/** Reading the store after each step of a longer history would take quadratic time. */
const maxObservedSteps = 200
const repeats = 4
/** Many crashes belong to one recording, which is repeated only once for all of them. */
const erraticFailures = new WeakMap<readonly Event[], Trial | undefined>()

/** Returns a trial that fails in the same way without any fault, if there is one. */
export async function findFailingControl(target: Target, trial: Trial): Promise<Trial | undefined> {
  const violation = trial.violation as Violation
  if (trial.events === undefined) return undefined
  for (const control of listControls(trial.events)) {
    const result = await replay(target, control)
    if (isSameMismatch(result.violation, violation)) return result
  }
  if (target.recorder === undefined) return undefined
  // A recorder slows the syncs down, so overlapping calls may reach an order there that is rare without it.
  const recorded = await powerLossMode.replay(target, withReopens(trial.events)[0], noCrash)
  return isSameMismatch(recorded.violation, violation) ? { ...recorded, mode: powerLossMode } : undefined
}

/**
 * Returns a trial that fails like `trial` without any fault, but only in some replays of its history. A bug that
 * depends on chance, such as on the seed of a hash table, may be likely enough to repeat with a fault, and still miss
 * a control.
 */
export async function findErraticFailure(
  target: Target,
  { history, violation }: Trial,
): Promise<Trial | undefined> {
  if (history === undefined) return undefined
  if (!erraticFailures.has(history)) erraticFailures.set(history, await compareReplays(target, history))
  const erratic = erraticFailures.get(history)
  return isAlike(erratic?.violation, violation as Violation) ? erratic : undefined
}

/** Returns a failing trial if the outcomes of several replays differ. */
async function compareReplays(target: Target, history: readonly Event[]): Promise<Trial | undefined> {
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
