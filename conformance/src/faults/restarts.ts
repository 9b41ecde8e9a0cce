/** Continues a history after a crash, and encodes that crash for a replay token. */
import { loadSubject } from '../core/adapter.ts'
import type { Source, StepChoices } from '../core/draw.ts'
import { drawRepetition, drawSteps, stepsPerRepeatedCall } from '../core/draw-steps.ts'
import { findMissedSyncs } from '../diagnosis/missed-syncs.ts'
import { newScenario, Recording, type Scenario, type StorePoint } from '../recording/recording.ts'
import type { Target } from '../recording/target.ts'
import {
  decodeSamples,
  diskAfter,
  encodeSample,
  type Sample,
  sampleLength,
  variantOf,
} from '../trace/crash-states.ts'
import { checkRecovery, firstStepAfter, oracleAfter } from './check-recovery.ts'
import { drawCrashes } from './choose-crashes.ts'
import type { CoverageSampler } from './coverage-sampler.ts'
import type { Trial } from './fault-mode.ts'
import { hasRepeated, limitRepetition, type RareStep } from './rare-steps.ts'

/** Returns the parts of a replay token for a fault that needs the steps up to `lastStep`. */
export function locateFault(
  { origin, steps }: Scenario,
  lastStep: number,
  faultParams: readonly number[],
): Pick<Trial, 'steps' | 'faultParams'> {
  return {
    steps: origin?.steps ?? steps.slice(0, lastStep + 1),
    faultParams: [...(origin?.faultParams ?? []), ...faultParams],
  }
}

export const locateCrash = (
  { scenario, points }: Recording,
  sample: Sample<StorePoint>,
): Pick<Trial, 'steps' | 'faultParams'> =>
  locateFault(scenario, sample.point.promises.at, encodeSample(points, sample))

/**
 * Returns a history that continues from a crash, unless the store fails to recover. After a kill, unsynced
 * changes stay unsynced, so that a power failure during recovery can still lose them.
 *
 * @param sample Its `index`, unless that is 0, is the number of calls with which to repeat the interrupted step.
 */
async function restartFrom(sample: Sample<StorePoint>): Promise<Scenario | undefined> {
  const { recording } = sample.point.promises
  const { target } = recording.scenario
  const { point, seed, index = 0 } = sample
  const disk = diskAfter(sample, target.fileSystem ?? 'posix')
  const crash = variantOf(seed) === 'kill' ? point.stop : 'power failure'
  const oracle = oracleAfter(point, crash)
  const { violation, recovered: start } = await checkRecovery(target, disk, oracle, seed)
  if (violation !== undefined || start === undefined) return undefined
  const from = firstStepAfter(oracle)
  const subject = await loadSubject(target.kind, target.adapterUrl)
  const steps =
    index > 0
      ? drawRepetition(subject, { seed, length: index, start, from })
      : drawSteps(subject, { seed, length: 4, start, from, without: ['crash', 'reopen'] })
  return {
    target,
    steps,
    start,
    from,
    disk,
    oracle,
    origin: { ...sample, crash, missedSyncs: findMissedSyncs(point), ...locateCrash(recording, sample) },
  }
}

/** A store just after a crash. */
export type Restart = Required<Pick<Scenario, 'target' | 'disk' | 'oracle' | 'origin'>>

/** Records the recovery, and then `steps`. */
export async function recordRestart(restart: Restart, steps: readonly StepChoices[]): Promise<Recording> {
  const { target, disk, oracle } = restart
  const { recovered: start } = await checkRecovery(target, disk, oracle)
  return await Recording.attempt({ ...restart, steps, start, from: firstStepAfter(oracle) })
}

/** Yields up to `count` restarts from those of a recording's `candidates` that lie in the middle of a call. */
export async function* sampleRestarts(
  candidates: readonly StorePoint[],
  count: number,
  sampler: CoverageSampler,
  draw: Source,
): AsyncGenerator<Scenario> {
  const points = candidates.filter(({ isAcknowledgement }) => !isAcknowledgement)
  let remaining = Math.ceil(count)
  let attempts = 4 * remaining
  for (const sample of drawCrashes(points, sampler, draw)) {
    if (remaining === 0 || attempts-- === 0) return
    const scenario = await restartFrom(sample)
    if (scenario === undefined) continue
    remaining -= 1
    yield scenario
  }
}

/**
 * Restarts from a crash within `step`, and makes calls until the store has repeated it. The history ends there,
 * because further calls could overwrite the damage. Returns `undefined` if the store fails to recover.
 */
export async function recordRepetition(
  sample: Sample<StorePoint>,
  step: RareStep,
): Promise<Recording | undefined> {
  const scenario = await restartFrom({ ...sample, index: step.maxCalls })
  if (scenario?.origin === undefined) return undefined
  const isAtLimit = limitRepetition(step)
  const isLongEnough = (restart: Recording, stepCount: number): boolean =>
    hasRepeated(restart, step) || isAtLimit(restart, stepCount / stepsPerRepeatedCall)
  const restart = await Recording.of(scenario, {
    pauses: { stepsPerPause: stepsPerRepeatedCall, isLongEnough },
  })
  // A replay knows nothing of the step, so its token must have the number of calls that were made.
  const index = (restart.scenario.steps.length - 1) / stepsPerRepeatedCall
  const location = locateCrash(sample.point.promises.recording, { ...sample, index })
  restart.scenario = { ...restart.scenario, origin: { ...scenario.origin, ...location } }
  return restart
}

/** Rebuilds the scenario of a token. If it has two samples, the first selects a restart. */
export async function replayScenario(
  target: Target,
  steps: readonly StepChoices[],
  faultParams: readonly number[],
): Promise<Scenario> {
  const scenario = await newScenario(target, steps)
  if (faultParams.length <= sampleLength) return scenario
  const recording = await Recording.of(scenario)
  const [sample] = decodeSamples(recording.points, faultParams)
  return (sample && (await restartFrom(sample))) ?? scenario
}
