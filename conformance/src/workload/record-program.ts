/** Records an unmodified program, and makes sure that its checker can tell whether data was lost. */
import type { DiskState } from 'holdfast/internal/disk'
import { IncompleteError } from '../core/incomplete-error.ts'
import type { Frame } from '../trace/frames.ts'
import type { CrashPoint, TimelineMark } from '../trace/recorder.ts'
import { printRemedy } from './acknowledgements.ts'
import { CheckScheduler } from './check-scheduler.ts'
import { Checker } from './checker.ts'
import { locateInWorkload } from './locate-call.ts'
import type { Program } from './program.ts'
import { type RecordedWorkload, recordWorkload } from './record-workload.ts'
import type { ShellFailure } from './shell.ts'
import { nameDataDirectories } from './workspace.ts'

export type { Program }

/** One crash-free run of a program, and the means to check its crash states. */
export interface RecordedProgram {
  /** The crash points, each with the number of bytes of `output` that the program had printed by then. */
  readonly points: readonly CrashPoint<number>[]
  readonly output: Buffer
  /** Gaps in the evidence that the user can close. */
  readonly warnings: readonly string[]
  /** Whether several checkers may run at once. */
  readonly isIsolated: boolean
  /** Whether a failure of the checker has proved to depend on other checkers that ran beside it. */
  hasInterference(): boolean
  /**
   * Runs the checker. Returns its failure, whose `text` completes "the checker ...", or `undefined` if it
   * passed.
   */
  check(disk: DiskState, printed: Buffer): Promise<ShellFailure | undefined>
  /** Runs the workload again, and returns where it makes the call behind `mark`. */
  findFrames(mark: TimelineMark): Promise<Frame[]>
  /** Saves all that the checker needs in the empty directory `root`. */
  keep(disk: DiskState, printed: Buffer, root: string): void
}

/**
 * Runs the setup, and records the workload.
 *
 * @throws {AdapterError} If a command fails without a crash.
 * @throws {IncompleteError} If a pass would not show that acknowledged data is durable.
 */
export async function recordProgram(program: Program): Promise<RecordedProgram> {
  const workload = await recordWorkload(program, nameDataDirectories(program.dataDirectories ?? []))
  const checker = await Checker.prepare(program.check, workload)
  await judgeChecker(checker, workload)
  const scheduler = new CheckScheduler()
  return {
    points: workload.points,
    output: workload.output,
    warnings: workload.warnings,
    isIsolated: checker.isIsolated,
    hasInterference: () => scheduler.hasInterference,
    check: (disk, printed) => scheduler.run(() => checker.check(disk, printed)),
    async findFrames(mark) {
      const position = workload.findCall(mark)
      return position === undefined ? [] : await locateInWorkload(program, workload, position)
    },
    keep: (disk, printed, root) => checker.keep(disk, printed, root),
  }
}

/** Shows the checker all acknowledgements without the writes. It must reject that. */
async function judgeChecker(checker: Checker, workload: RecordedWorkload): Promise<void> {
  const { afterSetup, output, points } = workload
  if ((await checker.check(afterSetup, output)) !== undefined) return
  // The checker has just shown that this output was a greeting, and not a premature acknowledgement.
  if (points.find(({ isAcknowledgement }) => !isAcknowledgement)?.promises === output.length)
    throw new IncompleteError(
      `the workload printed no acknowledgement after changing its data. ${printRemedy}`,
    )
  const remedy = 'Make it fail unless the data has every write that is acknowledged on its standard input'
  throw new IncompleteError(`the checker accepts the loss of all data that the workload wrote. ${remedy}`)
}
