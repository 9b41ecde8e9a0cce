/**
 * Simulates power failures. The possible crash states are derived by replaying the store's system calls into
 * the disk model from `holdfast/disk`.
 */

import { loadSubject } from '../core/adapter.ts'
import { finalTrimAt, type Source, type StepChoices, seeded } from '../core/draw.ts'
import { drawHistory, drawLongHistory, drawSteps, toSteps } from '../core/draw-steps.ts'
import type { Oracle } from '../core/oracle.ts'
import { inParallel } from '../core/parallel.ts'
import { toTraceSteps } from '../core/trace-steps.ts'
import type { Crash, CrashName, IoError } from '../diagnosis/crash.ts'
import { diagnose } from '../diagnosis/diagnose.ts'
import { findMissedSyncs } from '../diagnosis/missed-syncs.ts'
import { findRoutineFiles } from '../diagnosis/routine-files.ts'
import {
  accountsFor,
  describeSymptom,
  identifySymptom,
  isError,
  isUnreadable,
} from '../diagnosis/symptoms.ts'
import type { Verdict } from '../diagnosis/verdict.ts'
import {
  canSyncDirectories,
  newScenario,
  Recording,
  type Scenario,
  type StorePoint,
} from '../recording/recording.ts'
import { childProcessSkipReason } from '../recording/storage-process.ts'
import type { Target } from '../recording/target.ts'
import {
  decodeSamples,
  diskAfter,
  encodeSample,
  type Sample,
  sampleLength,
  seedFor,
  survivorsOf,
  variantOf,
} from '../trace/crash-states.ts'
import { checkRecovery, firstStepAfter } from './check-recovery.ts'
import { chooseCrashes, drawCrashes } from './choose-crashes.ts'
import { CoverageSampler } from './coverage-sampler.ts'
import { emptyTrial, type FaultMode, restartsCounter, type Trial, toUncheckedTrial } from './fault-mode.ts'
import { inProcessMode } from './in-process.ts'
import { recordLongHistory } from './long-history.ts'
import { reportCoverage } from './recording-coverage.ts'
import { suggestVolatileFiles } from './volatile-files.ts'

const work = { histories: 6, statesPerHistory: 100, restartsPerHistory: 6, statesPerRestart: 5 }
/**
 * The work spent on the long history, as fractions of the work for an ordinary history. Most of it goes to
 * the sites that no short history has reached. Crash states elsewhere are slow to check and rarely show
 * anything new, so only a few of them are sampled. The final trim has a share of its own: its sites may be
 * known, but only there does a compaction move enough data to need several writes.
 */
const longHistory = { shareAtNewSites: 0.4, shareElsewhere: 0.04, shareFromFinalTrim: 0.16 }

function oracleAfter(point: StorePoint, crash: CrashName): Oracle {
  const oracle = point.promises.oracle.copy()
  const last = point.marks().at(-1)
  oracle.record({
    kind: 'crashed',
    text: last?.path && last.kind !== 'fault' ? `${crash} after ${last.text}` : crash,
    isPowerFailure: crash === 'power failure',
  })
  return oracle
}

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
    }
  )
}

/**
 * For a scenario that restarts from an earlier crash, checks whether the violation in `second` was caused by
 * a faulty recovery from that first crash. Returns the verdict on the first crash if so, and otherwise
 * `undefined`.
 */
async function blameFirstCrash(scenario: Scenario, second: Verdict): Promise<Verdict | undefined> {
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

/** If the store recovered and failed only later, adds its system calls since the restart to the timeline. */
async function withRecovery(
  sample: Sample<StorePoint>,
  crash: CrashName,
  verdict: Verdict,
): Promise<Verdict> {
  const { point } = sample
  const { disk, events = [], timeline = [] } = verdict
  const { recording } = point.promises
  const { target } = recording.scenario
  const oracle = oracleAfter(point, crash)
  const steps = toSteps(events.slice(oracle.eventCount)).slice(0, 1)
  if (disk === undefined || steps.length === 0) return verdict
  const { recovered: start } = await checkRecovery(target, disk, oracle)
  const origin = { ...sample, crash, missedSyncs: new Set<number>(), steps: [], faultParams: [] }
  const restart = await Recording.attempt({
    target,
    steps,
    start,
    from: firstStepAfter(oracle),
    disk,
    oracle,
    origin,
  })
  const later = restart.recorder.points.findLast(({ isAcknowledgement }) => isAcknowledgement)?.marks() ?? []
  return { ...verdict, timeline: [...timeline, ...later.slice(timeline.length)] }
}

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

const locateCrash = ({ scenario, points }: Recording, sample: Sample<StorePoint>) =>
  locateFault(scenario, sample.point.promises.at, encodeSample(points, sample))

/** Checks whether the verdict on a crash at `point` counts for {@link restartsCounter}. */
export const hasRestartedAfterWrite = (point: StorePoint, { violation }: Verdict): boolean =>
  point.promises.hasNewData && (violation === undefined || !isUnreadable(violation))

async function runCrash(sample: Sample<StorePoint>): Promise<Trial> {
  const { recording } = sample.point.promises
  const { target } = recording.scenario
  const verdict = await checkCrash(target, sample)
  const restarts = Number(hasRestartedAfterWrite(sample.point, verdict))
  const trial = { ...emptyTrial, ...verdict, counts: { 'crash states': 1, [restartsCounter]: restarts } }
  // Locating a crash scans all points, and only a failure needs a token.
  if (verdict.violation === undefined) return trial
  const { steps, faultParams } = locateCrash(recording, sample)
  const rerun = async (): Promise<Verdict | undefined> => {
    const again = await powerLossMode.replay(target, steps, faultParams)
    // A run that misses the crash point, as when the names of files vary, says nothing about the store.
    return again.violation !== undefined || 'crash states' in again.counts ? again : undefined
  }
  return { ...trial, steps, faultParams, rerun }
}

/** No site matches these parameters, so a replay only records the history. */
export const noCrash: readonly number[] = Array(sampleLength).fill(0)

/** Returns the trial for the recorded run, without a simulated crash. */
export function recordedTrial(recording: Recording): Trial {
  const { oracle, scenario, files } = recording
  const { violation, events } = oracle
  const context = scenario.origin ? ` after a ${scenario.origin.crash}` : ''
  const location = locateFault(scenario, scenario.steps.length, noCrash)
  const isBeforeData = scenario.origin !== undefined && oracle.acknowledged === 0
  return {
    ...location,
    violation,
    cause: violation && scenario.origin && describeSymptom(violation) + context,
    // An error message identifies a bug, but "missing data" does not.
    bug: violation && identifySymptom(violation) + (isError(violation) ? '' : context),
    isBeforeData,
    disk: files,
    trace: toTraceSteps(events),
    counts: {},
    ...(scenario.origin && { events }),
  }
}

/** Like {@link recordedTrial}, but diagnoses a violation that follows a crash as any other crash is. */
export async function diagnoseRecording(recording: Recording): Promise<Trial> {
  const trial = recordedTrial(recording)
  if (trial.violation === undefined || trial.violation.isHang) return trial
  const point = recording.points.at(-1)
  const step = recording.events.findLast((event) => event.kind === 'started')
  if (step?.action.kind !== 'crash' || point === undefined)
    return { ...trial, ...(await blameFirstCrash(recording.scenario, trial)) }
  const kill = await runCrash({ point, seed: seedFor('kill', seeded(0)) })
  return kill.violation ? kill : trial
}

/**
 * Returns a history that continues from a crash, unless the store fails to recover. After a kill, unsynced
 * changes stay unsynced, so that a power failure during recovery can still lose them.
 */
async function restartFrom(sample: Sample<StorePoint>): Promise<Scenario | undefined> {
  const { recording } = sample.point.promises
  const { target } = recording.scenario
  const { point, seed } = sample
  const disk = diskAfter(sample, target.fileSystem ?? 'posix')
  const crash = variantOf(seed) === 'kill' ? point.stop : 'power failure'
  const oracle = oracleAfter(point, crash)
  const { violation, recovered: start } = await checkRecovery(target, disk, oracle, seed)
  if (violation !== undefined || start === undefined) return undefined
  const from = firstStepAfter(oracle)
  const subject = await loadSubject(target.kind, target.adapterUrl)
  const steps = drawSteps(subject, { seed, length: 4, start, from, without: ['crash', 'reopen'] })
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

/** Returns the recording, or yields why its history is too large to check. */
async function* recordWithinLimits(
  recording: Promise<Recording>,
): AsyncGenerator<Trial, Recording | undefined> {
  try {
    return await recording
  } catch (error) {
    yield toUncheckedTrial(error)
    return undefined
  }
}

/** Checks the recorded run itself, and says what its recording may lack. */
async function* checkRecording(recording: Recording): AsyncGenerator<Trial> {
  const { scenario, points } = recording
  const checked = points.at(-1)?.promises.oracle ?? scenario.oracle
  const counts = scenario.origin
    ? { 'second crashes': 1 }
    : { histories: 1, 'acknowledged writes': checked.acknowledged }
  yield { ...(await diagnoseRecording(recording)), counts }
  yield* reportCoverage(recording)
}

/** Samples the crashes of one test, and remembers which kinds it has covered. */
class CrashSampler {
  readonly #target: Target
  readonly #crashes = new CoverageSampler()
  readonly #restarts = new CoverageSampler()

  constructor(target: Target) {
    this.#target = target
  }

  /** Checks crashes at `points`, and then second crashes. `share` scales the work of one history. */
  async *check(points: readonly StorePoint[], share: number, draw: Source): AsyncGenerator<Trial> {
    yield* this.#checkStates(points, work.statesPerHistory * share, draw)
    for await (const scenario of sampleRestarts(
      points,
      work.restartsPerHistory * share,
      this.#restarts,
      draw,
    )) {
      const restart = yield* recordWithinLimits(Recording.of(scenario))
      if (restart === undefined) continue
      yield* checkRecording(restart)
      yield* this.#checkStates(restart.points, work.statesPerRestart, draw)
    }
  }

  #checkStates(points: readonly StorePoint[], budget: number, draw: Source): AsyncGenerator<Trial> {
    const identify = (sample: Sample<StorePoint>): string => {
      const disk = diskAfter(sample, this.#target.fileSystem ?? 'posix')
      return `${disk.hash()} ${sample.point.promises.oracle.eventCount}`
    }
    const { samples } = chooseCrashes(points, { budget, identify, sampler: this.#crashes, draw })
    return inParallel(samples, runCrash)
  }
}

export const powerLossMode: FaultMode = {
  name: 'power-loss',
  requiredCounts: ['crash states', 'acknowledged writes', restartsCounter, 'second crashes'],
  shrinkAttempts: 40,
  needsRecorder: true,
  cutsPower: true,
  skipReason: childProcessSkipReason,
  async *trials(target, seed, effort) {
    const subject = await loadSubject(target.kind, target.adapterUrl)
    const [sampler, seeds] = [new CrashSampler(target), seeded(seed)]
    const histories = Math.max(2, Math.ceil(work.histories * effort))
    const longHistories = Math.round(effort)
    const scale = (work.histories * effort) / histories
    if (!canSyncDirectories)
      yield {
        ...emptyTrial,
        warning:
          'Node.js cannot sync a directory on Windows, so a missing directory sync shows only on Linux or macOS',
      }
    const knownSites = new Set<string>()
    for (let at = 0; at < histories; at++) {
      // Each history has its own source, because the timing of a store's threads affects the sampling.
      const draw = seeded(seeds(2 ** 32))
      const { steps, share } = drawHistory(subject, draw, at)
      const recording = yield* recordWithinLimits(Recording.of(await newScenario(target, steps)))
      if (recording === undefined) continue
      const startedSteps = recording.events.filter(({ kind }) => kind === 'started').length
      if (at === 0 && recording.oracle.violation && startedSteps < steps.length)
        yield { ...emptyTrial, warning: 'a large value was not tested, because its history fails before it' }
      if (at === 0 && longHistories > 0)
        yield { ...emptyTrial, warning: await suggestVolatileFiles(recording) }
      yield* checkRecording(recording)
      yield* sampler.check(recording.points, share * scale, draw)
      for (const { site } of recording.points) knownSites.add(site)
    }
    for (let at = 0; at < longHistories; at++) {
      const draw = seeded(seeds(2 ** 32))
      const recording = await recordLongHistory(target, seed + at)
      const { points } = recording
      yield* checkRecording(recording)
      const atNewSites = points.filter(({ site }) => !knownSites.has(site))
      yield* sampler.check(atNewSites, longHistory.shareAtNewSites * scale, draw)
      yield* sampler.check(points, longHistory.shareElsewhere * scale, draw)
      const ending = points.filter(({ promises }) => promises.at >= finalTrimAt)
      if (/^(trim|purge)$/.test(ending[0]?.phase ?? ''))
        yield* sampler.check(ending, longHistory.shareFromFinalTrim * scale, draw)
      // A bug that needs thousands of keys, but no crash, must show even if the recording has ended early.
      const steps = drawLongHistory(seeded(seed + at))
      if (recording.scenario.steps.length < steps.length)
        yield { ...(await inProcessMode.replay(target, steps, [1])), mode: inProcessMode, counts: {} }
    }
  },
  async replay(target, steps, faultParams) {
    const recording = await Recording.of(await replayScenario(target, steps, faultParams))
    const samples = decodeSamples(recording.points, faultParams.slice(-sampleLength))
    for (const sample of samples) {
      const trial = await runCrash(sample)
      if (trial.violation !== undefined) return trial
    }
    return {
      ...(await diagnoseRecording(recording)),
      counts: samples.length > 0 ? { 'crash states': samples.length } : {},
    }
  },
}
