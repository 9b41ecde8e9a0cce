/** Tests an unmodified program: records it once, and runs a checker on each crash state. */
import type { DiskState, FileSystemModel } from 'holdfast/disk'
import { seeded } from '../core/draw.ts'
import type { CrashPoint } from '../trace/recorder.ts'
import { type Program, type RecordedProgram, recordProgram } from '../workload/record-program.ts'
import { CoverageSampler } from './coverage-sampler.ts'
import { decodeSamples, encodeSample, type Sample, sampleCrashes, survivorsOf } from './crash-states.ts'
import { diagnose } from './diagnose.ts'
import { emptyTrial, type FaultMode, type Trial, type Verdict } from './fault-mode.ts'

async function runCrash(
  recorded: RecordedProgram,
  sample: Sample<CrashPoint<number>>,
  fileSystem: FileSystemModel | undefined,
): Promise<Trial> {
  const { points, output } = recorded
  const printed = output.subarray(0, sample.point.promises)
  const check = async (disk: DiskState, crash: string): Promise<Verdict> => {
    const failure = await recorded.check(disk, printed)
    if (failure === undefined) return emptyTrial
    const lines = String(printed).split('\n').filter(Boolean).slice(-5)
    const trace = [
      ...lines.map((line) => `printed ${line}`),
      `${crash} after ${sample.point.marks().at(-1)?.text}`,
    ]
    return { violation: { rule: 'unusable', text: `the checker ${failure}` }, trace }
  }
  const verdict = await diagnose(sample.point, survivorsOf(sample, fileSystem), check)
  return { ...verdict, steps: [], faultParams: encodeSample(points, sample), counts: { 'crash states': 1 } }
}

export const workloadMode = (program: Program): FaultMode => ({
  name: 'power-loss',
  requiredCounts: ['crash states'],
  shrinkAttempts: 0,
  needsStrace: true,
  skipReason: async () => undefined,
  async *trials(target, seed, effort) {
    const recorded = await recordProgram(program)
    const outputs = recorded.points.filter(({ isAcknowledgement }) => isAcknowledgement).length
    yield {
      ...emptyTrial,
      counts: { 'crash points': recorded.points.length, outputs },
    }
    for (const warning of recorded.warnings) yield { ...emptyTrial, warning }
    for (const sample of sampleCrashes(recorded.points, 500 * effort, new CoverageSampler(), seeded(seed)))
      yield await runCrash(recorded, sample, target.fileSystem)
  },
  async replay(target, _steps, faultParams) {
    const recorded = await recordProgram(program)
    const [sample] = decodeSamples(recorded.points, faultParams)
    return sample === undefined ? emptyTrial : await runCrash(recorded, sample, target.fileSystem)
  },
})
