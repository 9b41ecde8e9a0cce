/** Recognizes a store that builds on a temporary file which a crash has left behind. */
import type { DiskState } from 'holdfast/internal/disk'
import { toSteps } from '../core/draw-steps.ts'
import type { Explanation, Verdict } from '../diagnosis/verdict.ts'
import type { Recording, StorePoint } from '../recording/recording.ts'
import type { NameChange } from '../trace/recorder.ts'
import { checkRecovery, oracleAfter } from './check-recovery.ts'
import { type Restart, recordRestart } from './restarts.ts'

/** Returns `undefined` if there is no such file, or if it is empty already. */
function withEmptyFile(disk: DiskState, wanted: string): DiskState | undefined {
  const file = [...disk.paths()].find(({ path }) => path === wanted)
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

/**
 * A store may also append to its newest segment after a crash, and rename it when it is full. The advice to empty
 * that file would lose data. So it is given only if emptying the file ends the violation, and if the store needs
 * nothing in the file just before the rename.
 */
export async function explainStaleFile(restart: Restart, verdict: Verdict): Promise<Explanation> {
  const { target, disk, oracle } = restart
  const { events = [], violation, remedy } = verdict
  if (violation?.isHang || remedy?.startsWith('unsynced')) return {}
  const steps = toSteps(events.slice(oracle.eventCount), 'crash')
  const recording = await recordRestart(restart, steps)
  for (const { origin, pointsBefore } of listRenames(recording)) {
    const point = recording.recorder.points[pointsBefore - 1] as StorePoint
    const [atRestart, atRename] = [disk, point.disk].map((state) => withEmptyFile(state, origin.path))
    if (atRestart === undefined || atRename === undefined) continue
    if ((await checkRecovery(target, atRestart, oracle, steps)).violation !== undefined) continue
    if ((await checkRecovery(target, atRename, oracleAfter(point, point.stop))).violation !== undefined)
      continue
    const remark = `The store wrote into ${origin.path}, which it had left before the crash, and then renamed it to ${origin.newPath}`
    return { remedy: 'stale file', remark }
  }
  return {}
}
