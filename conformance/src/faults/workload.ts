/** Tests an unmodified program: records it once, and runs a checker on each crash state. */

import type { DiskState, FileSystemModel } from 'holdfast/internal/disk'
import { type Source, seeded } from '../core/draw.ts'
import { inParallel } from '../core/parallel.ts'
import { otherStep } from '../core/trace-steps.ts'
import type { Crash, CrashName } from '../diagnosis/crash.ts'
import { diagnose } from '../diagnosis/diagnose.ts'
import type { Verdict } from '../diagnosis/verdict.ts'
import {
  decodeSamples,
  diskAfter,
  encodeSample,
  type Sample,
  seedFor,
  survivorsOf,
} from '../trace/crash-states.ts'
import type { CrashPoint } from '../trace/recorder.ts'
import { type Program, type RecordedProgram, recordProgram } from '../workload/record-program.ts'
import { chooseCrashes } from './choose-crashes.ts'
import { CoverageSampler } from './coverage-sampler.ts'
import { emptyTrial, type FaultMode, restartsCounter, type Trial } from './fault-mode.ts'

/** The crash states to check at an effort of 1. */
const budget = 600

type Point = CrashPoint<number>

/**
 * Returns the points from the first acknowledged change on, up to the last output before the final changes that
 * are acknowledged. Those changes may be a clean shutdown, and the output after them a farewell. If no output
 * precedes them, that output is the only acknowledgement, and counts.
 */
function pointsWhileWriting(points: readonly Point[]): readonly Point[] {
  const firstChange = points.findIndex(({ isAcknowledgement }) => !isAcknowledgement)
  const outputs = [...points.keys()].filter((at) => at > firstChange && points[at]?.isAcknowledgement)
  const changeCounts = outputs.map((at) => points[at]?.disk.changeCount)
  const finalOutput = changeCounts.indexOf(changeCounts.at(-1))
  const last = outputs[finalOutput - 1] ?? outputs.at(-1)
  return last === undefined ? [] : points.slice(outputs[0], last + 1)
}

/** Checks the crash states of one recording. */
class CrashChecker {
  readonly #recorded: RecordedProgram
  readonly #fileSystem: FileSystemModel
  readonly #whileWriting: ReadonlySet<Point>
  /** The diagnosis of one state needs the kills at several points. */
  readonly #kills = new Map<Point, Promise<Verdict>>()

  constructor(recorded: RecordedProgram, fileSystem: FileSystemModel) {
    this.#recorded = recorded
    this.#fileSystem = fileSystem
    this.#whileWriting = new Set(pointsWhileWriting(recorded.points))
  }

  /** A small budget may sample none of the points that count as a restart, so this checks one of them. */
  async countRestart(draw: Source): Promise<Trial> {
    const point = [...this.#whileWriting].at(-1)
    if (point === undefined) return emptyTrial
    const trial = await this.run({ point, seed: seedFor('kill', draw) })
    return { ...trial, counts: { [restartsCounter]: Number(trial.violation === undefined) } }
  }

  async run(sample: Sample<Point>): Promise<Trial> {
    const { point } = sample
    const crash: Crash = {
      point,
      // What the setup wrote is at stake from the start.
      hasData: true,
      // A program has no calls to tell apart.
      findRoutineFiles: async () => () => false,
      findFrames: (mark) => this.#recorded.findFrames(mark),
      check: (disk, kind) => (kind === point.stop ? this.#checkKill(point) : this.#check(point, disk, kind)),
      survivesKill: async (at) =>
        (await this.#checkKill(point.siblings[at] as Point)).violation === undefined,
    }
    const verdict = await diagnose(crash, survivorsOf(sample, this.#fileSystem))
    // A checker does not say why it rejects a state. If that needs a loss, it has accepted the kill at this point.
    const hasRestarted = this.#whileWriting.has(point) && (!verdict.violation || verdict.needsLoss === true)
    const faultParams = verdict.violation === undefined ? [] : encodeSample(this.#recorded.points, sample)
    // A kill has a cached verdict, and no two recordings of a program need be alike.
    const recheck = () => this.#check(point, verdict.disk as DiskState, 'crash')
    const counts = { 'crash states': 1, [restartsCounter]: Number(hasRestarted) }
    return { ...verdict, steps: [], faultParams, recheck, needsNoRerun: true, counts }
  }

  async #check(point: Point, disk: DiskState, crash: CrashName): Promise<Verdict> {
    const printed = this.#recorded.output.subarray(0, point.promises)
    const failure = await this.#recorded.check(disk, printed)
    if (failure === undefined) return emptyTrial
    const lines = String(printed).split('\n').filter(Boolean).slice(-5)
    return {
      violation: {
        rule: 'unusable',
        text: `the checker ${failure.text}`,
        checkerStatus: failure.status,
        isHang: failure.status === undefined,
      },
      trace: [
        ...lines.map((line) => otherStep(`printed ${line}`)),
        {
          kind: crash === 'power failure' ? crash : 'other',
          text: `${crash} after ${point.marks().at(-1)?.text}`,
        },
      ],
      keep: (root) => this.#recorded.keep(disk, printed, root),
    }
  }

  #checkKill(point: Point): Promise<Verdict> {
    const verdict = this.#kills.get(point) ?? this.#check(point, point.disk, point.stop)
    this.#kills.set(point, verdict)
    return verdict
  }
}

export const workloadMode = (program: Program): FaultMode => ({
  name: 'power-loss',
  requiredCounts: ['crash states', restartsCounter],
  plan: { counter: 'crash states', checks: budget },
  shrinkAttempts: 0,
  needsRecorder: true,
  skipReason: async () => undefined,
  async *trials({ fileSystem = 'posix' }, seed, effort) {
    yield { ...emptyTrial, activity: 'recording the workload' }
    const recorded = await recordProgram(program)
    const { points } = recorded
    const { samples, hasEveryKill } = chooseCrashes(points, {
      budget: budget * effort,
      identify: (sample) => `${diskAfter(sample, fileSystem).hash()} ${sample.point.promises}`,
      sampler: new CoverageSampler(),
      draw: seeded(seed),
    })
    const outputs = points.filter(({ isAcknowledgement }) => isAcknowledgement).length
    yield { ...emptyTrial, counts: { 'crash points': points.length, outputs }, checksLeft: samples.length }
    for (const warning of recorded.warnings) yield { ...emptyTrial, warning }
    if (!hasEveryKill) {
      const needed = Math.ceil((10 * (points.length + 1)) / budget) / 10
      const warning = `a kill was checked at only some of the ${points.length} crash points. --effort ${needed} checks all`
      yield { ...emptyTrial, warning }
    }
    const width = recorded.isIsolated ? undefined : 1
    const checker = new CrashChecker(recorded, fileSystem)
    yield* inParallel(samples, (sample) => checker.run(sample), width)
    yield await checker.countRestart(seeded(seed))
    if (recorded.hasInterference()) {
      const warning =
        'the checker failed beside other checkers, but passed the same state alone, so the rest ran one at a time. ' +
        'Unless they share a lock, a file or a port, recovery fails only sometimes'
      yield { ...emptyTrial, warning }
    }
  },
  async replay({ fileSystem = 'posix' }, _steps, faultParams) {
    const recorded = await recordProgram(program)
    const [sample] = decodeSamples(recorded.points, faultParams)
    return sample === undefined ? emptyTrial : await new CrashChecker(recorded, fileSystem).run(sample)
  },
})
