/** Tests an unmodified program: records it once, and runs a checker on each crash state. */
import type { DiskState, FileSystemModel } from 'holdfast/disk'
import { seeded } from '../core/draw.ts'
import { inParallel } from '../core/parallel.ts'
import type { CrashPoint } from '../trace/recorder.ts'
import { type Program, type RecordedProgram, recordProgram } from '../workload/record-program.ts'
import { chooseCrashes } from './choose-crashes.ts'
import { CoverageSampler } from './coverage-sampler.ts'
import { decodeSamples, diskAfter, encodeSample, type Sample, survivorsOf } from './crash-states.ts'
import { diagnose } from './diagnose.ts'
import { emptyTrial, type FaultMode, type Trial, type Verdict } from './fault-mode.ts'

/** The crash states to check at an effort of 1. */
const budget = 600

async function runCrash(
  recorded: RecordedProgram,
  sample: Sample<CrashPoint<number>>,
  fileSystem: FileSystemModel,
): Promise<Trial> {
  const { point } = sample
  const printed = recorded.output.subarray(0, point.promises)
  const check = async (disk: DiskState, crash: string): Promise<Verdict> => {
    const failure = await recorded.check(disk, printed)
    if (failure === undefined) return emptyTrial
    const lines = String(printed).split('\n').filter(Boolean).slice(-5)
    return {
      violation: { rule: 'unusable', text: `the checker ${failure}` },
      trace: [...lines.map((line) => `printed ${line}`), `${crash} after ${point.marks().at(-1)?.text}`],
      keep: (root) => recorded.keep(disk, printed, root),
    }
  }
  // What the setup wrote is at stake from the start.
  const verdict = await diagnose({ point, check, hasData: true }, survivorsOf(sample, fileSystem))
  const faultParams = verdict.violation === undefined ? [] : encodeSample(recorded.points, sample)
  return { ...verdict, steps: [], faultParams, counts: { 'crash states': 1 } }
}

export const workloadMode = (program: Program): FaultMode => ({
  name: 'power-loss',
  requiredCounts: ['crash states'],
  shrinkAttempts: 0,
  needsStrace: true,
  skipReason: async () => undefined,
  async *trials({ fileSystem = 'posix' }, seed, effort) {
    const recorded = await recordProgram(program)
    const { points } = recorded
    const { samples, possible, hasEveryKill } = chooseCrashes(points, {
      budget: budget * effort,
      identify: (sample) => `${diskAfter(sample, fileSystem).hash()} ${sample.point.promises}`,
      sampler: new CoverageSampler(),
      draw: seeded(seed),
    })
    const outputs = points.filter(({ isAcknowledgement }) => isAcknowledgement).length
    yield { ...emptyTrial, counts: { 'crash points': points.length, outputs }, possibleStates: possible }
    for (const warning of recorded.warnings) yield { ...emptyTrial, warning }
    if (!hasEveryKill) {
      const needed = Math.ceil((10 * (points.length + 1)) / budget) / 10
      const warning = `a kill was checked at only some of the ${points.length} crash points. --effort ${needed} checks all`
      yield { ...emptyTrial, warning }
    }
    const width = recorded.isIsolated ? undefined : 1
    yield* inParallel(samples, (sample) => runCrash(recorded, sample, fileSystem), width)
  },
  async replay({ fileSystem = 'posix' }, _steps, faultParams) {
    const recorded = await recordProgram(program)
    const [sample] = decodeSamples(recorded.points, faultParams)
    return sample === undefined ? emptyTrial : await runCrash(recorded, sample, fileSystem)
  },
})
