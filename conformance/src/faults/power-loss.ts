/**
 * Simulates power failures. The possible crash states are derived by replaying the store's system calls into
 * the disk model from `holdfast/disk`.
 */

import { DiskState } from 'holdfast/disk'
import { loadAdapter, loadSubject } from '../core/adapter.ts'
import { type StepChoices, seeded } from '../core/draw.ts'
import type { Event } from '../core/oracle.ts'
import { withScratchDirectory } from '../core/scratch.ts'
import { firstStepAfterRecovery } from './check-recovery.ts'
import { CoverageSampler } from './coverage-sampler.ts'
import { drawSteps } from './draw-steps.ts'
import type { FaultMode, Target, Trial } from './fault-mode.ts'
import { type CrashState, classifyCrashState, formatPowerLossTrace, PowerLossRun } from './power-loss-run.ts'
import { straceSkipReason } from './recorder.ts'

/** The number of crash states per history from which a second run is started. */
const maxRestarts = 8

/** The fault parameter that marks a trial as a second run. */
const restarted = 1

interface Sampling {
  /** Samplers shared across histories, so that untested kinds of crash state take priority. */
  readonly crashSampler: CoverageSampler
  readonly restartSampler: CoverageSampler
  readonly signal?: AbortSignal
}

/**
 * Simulates a power failure at each crash point of a history. Then restarts the store from a sample of the
 * crash states and does the same again, to test crashes during and after recovery. Yields one trial per run.
 *
 * With `syncsOnOpen`, it also restarts after a kill: unsynced data that recovery exposes must then be
 * durable.
 */
async function* runWithPowerFailures(
  target: Target,
  steps: readonly StepChoices[],
  sampling: Sampling,
): AsyncGenerator<Trial> {
  const { volatileFiles = [], syncsOnOpen = false, needsJournal } = await loadAdapter(target.adapterUrl)
  const subject = await loadSubject(target.kind, target.adapterUrl)
  const recoveries = new Map<string, Promise<Event>>()
  const options = {
    ...{
      target,
      subject,
      recoveries,
      sampler: sampling.crashSampler,
      signal: sampling.signal,
      volatileFiles: new Set(volatileFiles),
    },
    ...{ draw: seeded(steps.length), statesPerCrashPoint: 12 },
  }
  let counted = 0
  const toTrial = ({ failure }: PowerLossRun, phase: readonly number[]): Trial => {
    const counts = { 'crash states': recoveries.size - counted }
    counted = recoveries.size
    return {
      violation: failure?.violation,
      steps,
      faultParams: phase,
      trace: formatPowerLossTrace(failure),
      counts,
    }
  }
  const run = new PowerLossRun(options)
  await withScratchDirectory((root) => run.execute(root, { steps }, DiskState.empty(needsJournal)))
  yield toTrial(run, [])
  const crashStates = byKind(run.crashStates.filter((crash) => syncsOnOpen || !isKill(crash)))
  for (const crash of sampling.restartSampler.choose(crashStates, maxRestarts)) {
    const oracle = crash.oracle.copy()
    oracle.record((await recoveries.get(crash.hash)) as Event)
    const request = { seed: 1, length: 3, start: oracle.state, from: firstStepAfterRecovery }
    const next = new PowerLossRun({ ...options, statesPerCrashPoint: 6 }, crash.oracle.copy())
    const history = { ...request, steps: drawSteps(subject, request) }
    await withScratchDirectory((root) =>
      next.execute(root, history, isKill(crash) ? crash.disk : crash.diskAfter),
    )
    yield toTrial(next, [restarted])
  }
}

/** Checks whether every unsynced change survived, as it does when only the process is killed. */
function isKill({ disk, survivors }: CrashState): boolean {
  return disk.pending().every(({ number }) => survivors.get(number) === 'whole')
}

/** Picks one crash state for each combination of lost and persisted system calls. */
function byKind(crashStates: readonly CrashState[]): Map<string, CrashState> {
  const kinds = new Map(crashStates.map((crash) => [classifyCrashState(crash), crash]))
  // Skip states with no unsynced changes.
  kinds.delete('')
  return kinds
}

export const powerLossMode: FaultMode = {
  name: 'power-loss',
  skipReason: straceSkipReason,
  async *trials(target, seed, signal) {
    const subject = await loadSubject(target.kind, target.adapterUrl)
    const sampling = { crashSampler: new CoverageSampler(), restartSampler: new CoverageSampler(), signal }
    for (let at = 0; !signal.aborted; at++)
      yield* runWithPowerFailures(
        target,
        drawSteps(subject, { seed: seed + at, length: 6 + 3 * at }),
        sampling,
      )
  },
  async replay(target, steps, [phase]) {
    let last: Trial | undefined
    for await (const trial of runWithPowerFailures(target, steps, {
      crashSampler: new CoverageSampler(),
      restartSampler: new CoverageSampler(),
    })) {
      last = trial
      if (trial.violation !== undefined || phase !== restarted) break
    }
    return last as Trial
  },
}
