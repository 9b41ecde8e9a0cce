/** Recognizes a store that builds on a temporary file which a crash has left behind. */
import type { DiskState } from 'holdfast/internal/disk'
import { toSteps } from '../core/draw-steps.ts'
import type { Explanation, Verdict } from '../diagnosis/verdict.ts'
import type { Recording, StorePoint } from '../recording/recording.ts'
import type { NameChange } from '../trace/recorder.ts'
import { checkRecovery, oracleAfter } from './check-recovery.ts'
import { type Restart, recordRestart } from './restarts.ts'

const findFile = (disk: DiskState, wanted: string) => [...disk.paths()].find(({ path }) => path === wanted)

/** Returns `undefined` if there is no such file, or if it is empty already. */
function withEmptyFile(disk: DiskState, wanted: string): DiskState | undefined {
  const file = findFile(disk, wanted)
  return file && disk.contentOf(file.node)?.size ? disk.resize(file.node, 0) : undefined
}

/** Lists the first rename of each file that the store has written to since its restart. */
function listRenames({ recorder, syscalls }: Recording): NameChange[] {
  const renames = recorder.nameChanges.filter(({ origin }) => origin.operation === 'rename')
  return renames.filter(
    ({ origin: { path }, pointsBefore }, at) =>
      renames.findIndex(({ origin }) => origin.path === path) === at &&
      syscalls.some(
        (call) => call.path === path && call.effect === 'write' && call.pointsBefore < pointsBefore,
      ),
  )
}

/** Checks whether the store recovers from a kill at `point` without the content of the file at `path`. */
async function isDispensable(
  { target }: Restart,
  point: StorePoint | undefined,
  path: string,
): Promise<boolean> {
  const disk = point && withEmptyFile(point.disk, path)
  if (point === undefined || disk === undefined) return true
  return (await checkRecovery(target, disk, oracleAfter(point, point.stop))).violation === undefined
}

/**
 * A store may also append to its newest segment after a crash, and rename it when it is full. The advice to empty
 * that file would lose data. So it is given only if emptying the file ends the violation, and if the store needs
 * nothing in the file just before the rename, or when it was idle before the crash.
 */
export async function explainStaleFile(restart: Restart, verdict: Verdict): Promise<Explanation> {
  const { target, disk, oracle } = restart
  const { events = [], violation, remedy } = verdict
  if (violation?.isHang || remedy?.startsWith('unsynced')) return {}
  const steps = toSteps(events.slice(oracle.eventCount), 'crash')
  const recording = await recordRestart(restart, steps)
  const idlePoints = restart.origin.point.siblings.filter(({ isAcknowledgement }) => isAcknowledgement)
  for (const { origin, pointsBefore } of listRenames(recording)) {
    const { path, newPath } = origin
    const emptied = withEmptyFile(disk, path)
    if (emptied === undefined || (await checkRecovery(target, emptied, oracle, steps)).violation) continue
    const idle = idlePoints.findLast((point) => withEmptyFile(point.disk, path) !== undefined)
    if (!(await isDispensable(restart, recording.recorder.points[pointsBefore - 1], path))) continue
    if (!(await isDispensable(restart, idle, path))) continue
    const remark = `The store wrote into ${path}, which it had left before the crash, and then renamed it to ${newPath}`
    // In a short history, a segment may never have held more than a part of a record.
    const mayBeSegment = remedy === 'torn write' || idlePoints.some((point) => findFile(point.disk, path))
    if (mayBeSegment) return { remark: `${remark}. If it is a temporary file, empty it first` }
    return { remedy: 'stale file', remark }
  }
  return {}
}
