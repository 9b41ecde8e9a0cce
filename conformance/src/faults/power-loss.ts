/**
 * Simulates power failures. The possible crash states are derived by replaying the store's system calls into
 * the disk model from `holdfast/disk`.
 */

import { loadSubject } from '../core/adapter.ts'
import { finalTrimAt, type Source, seeded } from '../core/draw.ts'
import { drawHistory, drawLongHistory } from '../core/draw-steps.ts'
import { inParallel } from '../core/parallel.ts'
import { toTraceSteps } from '../core/trace-steps.ts'
import { describeSymptom, identifySymptom, isError, isUnreadable } from '../diagnosis/symptoms.ts'
import type { Verdict } from '../diagnosis/verdict.ts'
import { canSyncDirectories, newScenario, Recording, type StorePoint } from '../recording/recording.ts'
import { childProcessSkipReason } from '../recording/storage-process.ts'
import type { Target } from '../recording/target.ts'
import { decodeSamples, diskAfter, type Sample, sampleLength, seedFor } from '../trace/crash-states.ts'
import { blameFirstCrash, checkCrash } from './check-crash.ts'
import { chooseCrashes } from './choose-crashes.ts'
import { CoverageSampler } from './coverage-sampler.ts'
import { emptyTrial, type FaultMode, restartsCounter, type Trial, toUncheckedTrial } from './fault-mode.ts'
import { inProcessMode } from './in-process.ts'
import { LongHistory } from './long-history.ts'
import { hasRepeated, listRareSteps, type RareStep } from './rare-steps.ts'
import { reportCoverage } from './recording-coverage.ts'
import { locateCrash, locateFault, recordRepetition, replayScenario, sampleRestarts } from './restarts.ts'
import { explainStaleFile } from './stale-files.ts'
import { suggestVolatileFiles } from './volatile-files.ts'

const work = {
  histories: 6,
  statesPerHistory: 100,
  restartsPerHistory: 6,
  statesPerRestart: 5,
  repetitionsPerHistory: 2,
}
/** Only these occurrences of a rare step are interrupted, because a shorter history is quicker to replay. */
const earlyOccurrences = 3
/**
 * The work spent on the long history, as fractions of the work for an ordinary history. Most of it goes to
 * the sites that no short history has reached. Crash states elsewhere are slow to check and rarely show
 * anything new, so only a few of them are sampled. The final trim has a share of its own: its sites may be
 * known, but only there does a compaction move enough data to need several writes.
 */
const longShares = { atNewSites: 0.4, elsewhere: 0.04, fromFinalTrim: 0.16, repetitions: 2 }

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
  const { scenario } = recording
  if (step?.action.kind !== 'crash' || point === undefined) {
    const { origin } = scenario
    const explain = origin && ((verdict: Verdict) => explainStaleFile({ ...scenario, origin }, verdict))
    return { ...trial, explain, ...(await blameFirstCrash(scenario, trial)) }
  }
  const kill = await runCrash({ point, seed: seedFor('kill', seeded(0)) })
  return kill.violation ? kill : trial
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

async function checkRepetition(sample: Sample<StorePoint>, step: RareStep): Promise<Trial> {
  const restart = await recordRepetition(sample, step)
  if (restart === undefined) return emptyTrial
  const counts = { 'crash states': 1, 'steps repeated after a crash': Number(hasRepeated(restart, step)) }
  return { ...(await diagnoseRecording(restart)), counts }
}

/** Samples the crashes of one test, and remembers which kinds it has covered. */
class CrashSampler {
  readonly #target: Target
  readonly #crashes = new CoverageSampler()
  readonly #restarts = new CoverageSampler()
  readonly #repetitions = new CoverageSampler()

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

  /** Crashes the store within the rare steps of `recording`, and then makes it repeat them. */
  async *repeatRareSteps(recording: Recording, share: number, draw: Source): AsyncGenerator<Trial> {
    const crashes = new Map<string, { readonly sample: Sample<StorePoint>; readonly step: RareStep }>()
    const pick = <T>(items: readonly T[]): T => items[draw(items.length)] as T
    for (const occurrences of listRareSteps(recording))
      for (const when of ['any', 'last']) {
        const step = pick(occurrences.slice(0, earlyOccurrences))
        // At the last point, the step has left the most behind.
        const point = when === 'last' ? (step.points.at(-1) as StorePoint) : pick(step.points)
        const variant = when === 'last' ? 'kill' : pick(['kill', 'partial, ext4'] as const)
        crashes.set(`${when} ${step.kind}`, { sample: { point, seed: seedFor(variant, draw) }, step })
      }
    const chosen = this.#repetitions.choose(crashes, Math.round(work.repetitionsPerHistory * share))
    yield* inParallel(chosen, ({ sample, step }) => checkRepetition(sample, step).catch(toUncheckedTrial))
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

class PowerLossTest {
  readonly #target: Target
  readonly #seed: number
  readonly #sampler: CrashSampler
  readonly #seeds: Source
  readonly #histories: number
  readonly #longHistories: number
  /** The share of its work that each history gets. */
  readonly #scale: number
  /** The sites that the short histories have reached. */
  readonly #knownSites = new Set<string>()

  constructor(target: Target, seed: number, effort: number) {
    this.#target = target
    this.#seed = seed
    this.#sampler = new CrashSampler(target)
    this.#seeds = seeded(seed)
    this.#histories = Math.max(2, Math.ceil(work.histories * effort))
    this.#longHistories = Math.round(effort)
    this.#scale = (work.histories * effort) / this.#histories
  }

  async *run(): AsyncGenerator<Trial> {
    if (!canSyncDirectories)
      yield {
        ...emptyTrial,
        warning:
          'Node.js cannot sync a directory on Windows, so a missing directory sync shows only on Linux or macOS',
      }
    let long = this.#acquireLongHistory(0)
    try {
      for (let at = 0; at < this.#histories; at++) {
        yield this.#plan(this.#histories - at + this.#longHistories)
        yield* this.#checkShortHistory(at)
      }
      for (let at = 0; long !== undefined; at++) {
        yield this.#plan(this.#longHistories - at)
        yield* this.#checkLongHistory(yield* long.wait(), this.#seed + at)
        long.release()
        long = this.#acquireLongHistory(at + 1)
      }
    } finally {
      long?.release()
    }
  }

  #acquireLongHistory(at: number): LongHistory | undefined {
    return at < this.#longHistories ? LongHistory.acquire(this.#target, this.#seed + at) : undefined
  }

  #plan(historiesLeft: number): Trial {
    return { ...emptyTrial, checksLeft: historiesLeft * work.statesPerHistory * this.#scale }
  }

  async *#checkShortHistory(at: number): AsyncGenerator<Trial> {
    const target = this.#target
    // Each history has its own source, because the timing of a store's threads affects the sampling.
    const draw = seeded(this.#seeds(2 ** 32))
    const { steps, share } = drawHistory(await loadSubject(target.kind, target.adapterUrl), draw, at)
    const recording = yield* recordWithinLimits(Recording.of(await newScenario(target, steps)))
    if (recording === undefined) return
    const startedSteps = recording.events.filter(({ kind }) => kind === 'started').length
    if (at === 0 && recording.oracle.violation && startedSteps < steps.length)
      yield { ...emptyTrial, warning: 'a large value was not tested, because its history fails before it' }
    if (at === 0 && this.#longHistories > 0)
      yield { ...emptyTrial, warning: await suggestVolatileFiles(recording) }
    yield* checkRecording(recording)
    yield* this.#sampler.check(recording.points, share * this.#scale, draw)
    yield* this.#sampler.repeatRareSteps(recording, share * this.#scale, draw)
    for (const { site } of recording.points) this.#knownSites.add(site)
  }

  async *#checkLongHistory(recording: Recording, seed: number): AsyncGenerator<Trial> {
    const [target, sampler, scale] = [this.#target, this.#sampler, this.#scale]
    const draw = seeded(this.#seeds(2 ** 32))
    const { points } = recording
    yield* checkRecording(recording)
    const atNewSites = points.filter(({ site }) => !this.#knownSites.has(site))
    yield* sampler.check(atNewSites, longShares.atNewSites * scale, draw)
    yield* sampler.check(points, longShares.elsewhere * scale, draw)
    const ending = points.filter(({ promises }) => promises.at >= finalTrimAt)
    if (/^(trim|purge)$/.test(ending[0]?.phase ?? ''))
      yield* sampler.check(ending, longShares.fromFinalTrim * scale, draw)
    yield* sampler.repeatRareSteps(recording, longShares.repetitions * scale, draw)
    // A bug that needs thousands of keys, but no crash, must show even if the recording has ended early.
    const steps = drawLongHistory(seeded(seed))
    if (recording.scenario.steps.length < steps.length)
      yield { ...(await inProcessMode.replay(target, steps, [1])), mode: inProcessMode, counts: {} }
  }
}

export const powerLossMode: FaultMode = {
  name: 'power-loss',
  requiredCounts: ['crash states', 'acknowledged writes', restartsCounter, 'second crashes'],
  plan: {
    counter: 'crash states',
    checks: (work.histories + 1) * work.statesPerHistory,
  },
  shrinkAttempts: 40,
  needsRecorder: true,
  cutsPower: true,
  skipReason: childProcessSkipReason,
  trials: (target, seed, effort) => new PowerLossTest(target, seed, effort).run(),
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
