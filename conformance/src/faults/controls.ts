/**
 * A control is a rerun of a failing history with its faults removed. If the control fails in the same way,
 * the faults did not cause the failure.
 */
import { loadSubject } from '../core/adapter.ts'
import { isCostly, type StepChoices } from '../core/draw.ts'
import type { Event, Violation } from '../core/oracle.ts'
import { choicesForAction } from '../core/run.ts'
import { describeSymptom, isAlike } from '../diagnosis/symptoms.ts'
import type { Target } from '../recording/target.ts'
import { type FaultFreeStep, removeFaults } from './fault-free-steps.ts'
import type { Trial } from './fault-mode.ts'
import { inProcessMode } from './in-process.ts'
import { noCrash, powerLossMode } from './power-loss.ts'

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
  const { steps } = removeFaults(await loadSubject(target.kind, target.adapterUrl), events)
  // A recovery that loses one key is not explained by a control that loses another. But once the store has recovered
  // correctly, only a control that passes can tie a later failure to the fault.
  const isSame = (result: Trial): boolean =>
    isAlike(result.violation, violation) && (hasRecovered(events) || result.violation.item === violation.item)
  for (const control of listControls(steps)) {
    const result = await replay(target, control)
    if (isSame(result)) return result
  }
  const erratic = await findErraticFailure(target, withReopens(steps), violation)
  if (erratic !== undefined) return { ...erratic, isErratic: true }
  if (target.recorder === undefined || (isCostly(trial.steps) && !violation.followsOverlap)) return undefined
  // A recorder slows the syncs down, so overlapping calls may reach an order there that is rare without it.
  const recorded = await powerLossMode.replay(target, withReopens(steps)[0], noCrash)
  return isSame(recorded) ? { ...recorded, mode: powerLossMode } : undefined
}

/** Checks whether the controls reach the states of `trial`. If not, they prove nothing by passing. */
export async function hasExactControls(
  { kind, adapterUrl }: Target,
  { events = [] }: Trial,
): Promise<boolean> {
  return events.length === 0 || removeFaults(await loadSubject(kind, adapterUrl), events).isExact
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
  const outcomes = new Set(
    results.map(({ violation }) => violation && `${describeSymptom(violation)} ${violation.item}`),
  )
  return outcomes.size > 1 ? results.find((result) => isAlike(result.violation, violation)) : undefined
}

type Control = readonly [steps: readonly StepChoices[], readsRarely: boolean]

const replay = async (target: Target, [steps, readsRarely]: Control): Promise<Trial> => ({
  ...(await inProcessMode.replay(target, steps, [Number(readsRarely)])),
  mode: inProcessMode,
})

const reopen = choicesForAction('reopen')

const withReopens = (steps: readonly FaultFreeStep[]): Control => [
  [...steps.map((step) => (step.kind === 'step' ? step.choices : reopen)), reopen],
  true,
]

function* listControls(steps: readonly FaultFreeStep[]): Generator<Control> {
  const withoutRestarts = steps.flatMap((step) => (step.kind === 'step' ? [step.choices] : []))
  yield [withoutRestarts, steps.length > maxObservedSteps]
  yield withReopens(steps)
  // The fault may have undone the call that it interrupted.
  const certain = steps.filter((step) => step.kind === 'restart' || !step.isInDoubt)
  if (certain.length < steps.length) yield withReopens(certain)
}

/** Checks whether the store has opened correctly since its last fault. The last event is the one that fails. */
function hasRecovered(events: readonly Event[]): boolean {
  const faultAt = events.findLastIndex(({ kind }) => kind === 'crashed' || kind === 'faulted')
  return events.slice(faultAt + 1, -1).some(({ kind }) => kind === 'opened')
}
