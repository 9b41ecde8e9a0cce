/** Checks one crash state of a recorded store, and finds out which crash is to blame for a violation. */

import type { DiskState } from 'holdfast/internal/disk'
import type { StepChoices } from '../core/draw.ts'
import { toSteps } from '../core/draw-steps.ts'
import type { Crash, CrashName, IoError } from '../diagnosis/crash.ts'
import { diagnose } from '../diagnosis/diagnose.ts'
import { findRoutineFiles } from '../diagnosis/routine-files.ts'
import { accountsFor } from '../diagnosis/symptoms.ts'
import type { Verdict } from '../diagnosis/verdict.ts'
import { locateCall } from '../recording/locate-call.ts'
import type { Scenario, StorePoint } from '../recording/recording.ts'
import type { Target } from '../recording/target.ts'
import { type Sample, survivorsOf } from '../trace/crash-states.ts'
import { checkRecovery, oracleAfter } from './check-recovery.ts'
import { type Restart, recordRestart } from './restarts.ts'
import { explainStaleFile } from './stale-files.ts'

/** The diagnoses of neighbouring states need the same kills. */
const survivedKills = new WeakMap<StorePoint, Promise<boolean>>()

/** Only opens and reads the store, so that the answer does not depend on a seed. */
function opensAfterKill(target: Target, point: StorePoint): Promise<boolean> {
  const survived =
    survivedKills.get(point) ??
    checkRecovery(target, point.disk, oracleAfter(point, point.stop)).then(({ violation }) => !violation)
  survivedKills.set(point, survived)
  return survived
}

/** Recovers from a crash state, makes more calls, and restarts again. */
export async function checkCrash(
  target: Target,
  sample: Sample<StorePoint>,
  error?: IoError,
  calls: number | readonly StepChoices[] = sample.seed,
): Promise<Verdict> {
  const { point } = sample
  const { recording, oracle } = point.promises
  const check: Crash['check'] = (disk, crash, at) =>
    checkRecovery(target, disk, oracleAfter(at as StorePoint, crash), calls)
  const survivesKill = (at: number) => opensAfterKill(target, point.siblings[at] as StorePoint)
  const verdict = await diagnose(
    {
      point,
      hasData: oracle.acknowledged > 0,
      error,
      earlierKill: recording.scenario.origin,
      check,
      survivesKill,
      findRoutineFiles: () => findRoutineFiles(target),
      findFrames: (mark) => locateCall(point, mark),
    },
    survivorsOf(sample, target.fileSystem ?? 'posix'),
  )
  const { violation, disk, needsLoss, shrinkLosses } = verdict
  if (!violation || !disk || !shrinkLosses || violation.isHang) return verdict
  const crash = needsLoss ? 'power failure' : point.stop
  return (
    (await blameFirstCrash(recording.scenario, verdict)) ?? {
      ...verdict,
      shrinkLosses: async () => await withRecovery(sample, crash, await shrinkLosses()),
      explain: async (shrunk) => ({
        ...(await verdict.explain?.(shrunk)),
        ...(await explainStaleFile(afterCrash(sample, crash, shrunk.disk ?? disk), shrunk)),
      }),
    }
  )
}

/**
 * For a scenario that restarts from an earlier crash, checks whether the violation in `second` was caused by
 * a faulty recovery from that first crash. Returns the verdict on the first crash if so, and otherwise
 * `undefined`.
 */
export async function blameFirstCrash(scenario: Scenario, second: Verdict): Promise<Verdict | undefined> {
  const { target, origin, oracle } = scenario
  if (!origin || !second.violation || !second.events) return undefined
  const { siblings } = origin.point
  const idle = siblings.slice(0, siblings.indexOf(origin.point)).findLast((point) => point.isAcknowledgement)
  const since = second.events.slice(oracle.eventCount)
  const withoutSecond = since.filter(({ kind }) => kind !== 'crashed')
  for (const events of second.needsLoss ? [withoutSecond] : [withoutSecond, since]) {
    const calls = toSteps(events, 'crash')
    const first = await checkCrash(target, origin, undefined, calls)
    if (!accountsFor(first.violation, second.violation)) continue
    if (first.needsLoss) return first
    // Blame the first kill only if the same calls pass when the store is instead killed while it is idle, at
    // the preceding acknowledgement.
    const control = idle && (await checkRecovery(target, idle.disk, oracleAfter(idle, idle.stop), calls))
    if (control && !control.violation) return first
  }
  return undefined
}

function afterCrash(sample: Sample<StorePoint>, crash: CrashName, disk: DiskState): Restart {
  const { target } = sample.point.promises.recording.scenario
  const origin = { ...sample, crash, missedSyncs: new Set<number>(), steps: [], faultParams: [] }
  return { target, disk, oracle: oracleAfter(sample.point, crash), origin }
}

/** If the store recovered and failed only later, adds its system calls since the restart to the timeline. */
async function withRecovery(
  sample: Sample<StorePoint>,
  crash: CrashName,
  verdict: Verdict,
): Promise<Verdict> {
  const { disk, events = [], timeline = [] } = verdict
  const restart = disk && afterCrash(sample, crash, disk)
  const steps = toSteps(events.slice(restart?.oracle.eventCount)).slice(0, 1)
  if (restart === undefined || steps.length === 0) return verdict
  const { points } = (await recordRestart(restart, steps)).recorder
  const later = points.findLast(({ isAcknowledgement }) => isAcknowledgement)?.marks() ?? []
  return { ...verdict, timeline: [...timeline, ...later.slice(timeline.length)] }
}
