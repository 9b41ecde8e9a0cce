/** Decides which mistake a failing state shows. `causes.ts` has the name of each. */
import type { DiskChange } from 'holdfast/internal/disk'
import type { Violation } from '../core/oracle.ts'
import { withChanges } from '../trace/crash-states.ts'
import { directoryOf } from '../trace/origin.ts'
import {
  blameCrashForHang,
  blameError,
  blameKill,
  blameLostData,
  blameLostName,
  blameRecovery,
  blameUnsyncedClose,
  describeTrigger,
  type Loss,
} from './causes.ts'
import { type Crash, checkState, describeChange, hasMissedSync, markOf, toCulprit } from './crash.ts'
import type { FailingState } from './failing-state.ts'
import { isAlike, isMilder } from './symptoms.ts'
import type { Diagnosis } from './verdict.ts'

export async function findCause(
  state: FailingState,
  blamed: DiskChange | undefined,
  acknowledgedPhase: (change: DiskChange) => string | undefined,
): Promise<Diagnosis> {
  const { crash, lost, verdict } = state
  const { point, error } = crash
  const violation = verdict.violation as Violation
  const isLostByError = ({ hasFailed, number }: DiskChange) => hasFailed || error?.missedSyncs.has(number)
  if (error !== undefined && (blamed === undefined || lost.some(isLostByError)))
    return blameError(violation, error, await crash.findRoutineFiles())
  if (violation.isHang) return blameCrashForHang(point.phase)
  if (blamed === undefined) return blameKill(violation, crash, await findFirstFailingKill(crash))
  const culprit = toCulprit(crash, markOf(point.marks(), blamed))
  return { ...(await findCauseOfLoss(state, blamed, acknowledgedPhase)), culprit }
}

async function findCauseOfLoss(
  state: FailingState,
  blamed: DiskChange,
  acknowledgedPhase: (change: DiskChange) => string | undefined,
): Promise<Diagnosis> {
  const { crash } = state
  const { point, earlierKill } = crash
  const { roles } = point
  const violation = state.verdict.violation as Violation
  const mark = markOf(point.marks(), blamed)
  const isName = blamed.kind === 'name'
  const isAcknowledged =
    crash.hasData && acknowledgedPhase(blamed) !== undefined && !hasMissedSync(crash, blamed)
  const loss: Loss = {
    violation,
    change: describeChange(crash, blamed),
    phase: mark?.phase ?? point.phase,
    isRoutine: (await crash.findRoutineFiles())(roles.ofPath(mark?.path ?? ''), isName),
    trigger: !isAcknowledged || isName ? describeTrigger(point, mark) : undefined,
  }
  // If the same loss does harm without the restart, the store cannot handle an interrupted change at all.
  if (earlierKill?.missedSyncs.has(blamed.number) && !(await failsAt(state, earlierKill.point))) {
    // One sync of a directory covers all of its names.
    const path = isName ? directoryOf(blamed) : (mark?.path ?? '')
    return blameRecovery(loss, earlierKill.point.stop, roles.ofPath(path))
  }
  if (isName) {
    const path = directoryOf(blamed)
    return blameLostName(loss, {
      operation: blamed.origin.operation,
      directory: roles.ofPath(path),
      wasEverSynced: point.marks().some((other) => other.kind === 'sync' && other.path === path),
      // If the power fails right after the change, the store has had no chance to sync it.
      isInterrupted: mark === point.marks().at(-1) && !point.isAcknowledgement,
    })
  }
  if (await isCausedByClose(state)) return blameUnsyncedClose(loss)
  return blameLostData(loss, roles.ofChange(blamed), isAcknowledged)
}

/**
 * Checks whether losing these changes is harmless before the store is closed, but causes the violation
 * afterwards. An example is an unsynced index that the store rebuilds after a crash, but trusts after a clean
 * shutdown.
 */
async function isCausedByClose(state: FailingState): Promise<boolean> {
  for (const { before, after } of state.crash.point.closes) {
    if (after === before || !(await failsAt(state, after))) continue
    // Each close may leave its file with another error, so the state before this one need not be harmless.
    if (losesOnlyChangesOfCloses(state)) return true
    // A close may only change the symptom, as when its marker lets the store report a loss that was silent
    // before.
    const earlier = await findViolationAt(state, before)
    return earlier === undefined || isMilder(earlier, state.verdict.violation as Violation)
  }
  return false
}

/** Compares the calls that made the changes, because a restart in the middle of a close reuses their numbers. */
function losesOnlyChangesOfCloses({ crash, lost }: FailingState): boolean {
  const leftUnsynced = crash.point.closes.flatMap(({ before, after }) =>
    after.disk.pending().filter(({ number }) => number >= before.disk.changeCount),
  )
  const origins = new Set(leftUnsynced.map(({ origin }) => origin))
  return lost.every(({ origin }) => origins.has(origin))
}

/**
 * Checks whether a power failure at an earlier `point` causes the violation too, by losing the same changes.
 */
const failsAt = async (state: FailingState, point: Crash['point']): Promise<boolean> =>
  isAlike(await findViolationAt(state, point), state.verdict.violation as Violation)

/** Returns the effect of losing the same changes at an earlier `point`, if any of them is unsynced there. */
async function findViolationAt(
  { crash, lost, survivors }: FailingState,
  point: Crash['point'],
): Promise<Violation | undefined> {
  const numbers = new Set(lost.map(({ number }) => number))
  const pending = point.disk.pending()
  const others = pending.filter(({ number }) => !numbers.has(number))
  if (others.length === pending.length) return undefined
  return (await checkState({ ...crash, point }, withChanges(survivors, others))).violation
}

/**
 * Searches backwards from `point` for a crash point at which the store fails after a kill, although it
 * survives a kill at the point before. The search takes exponentially growing strides, and then bisects.
 * Returns `undefined` if the store can be opened and read after a kill at `point`, which means that the
 * failure appears only in later calls.
 */
async function findFirstFailingKill({ point, survivesKill }: Crash): Promise<Crash['point'] | undefined> {
  let [passing, failing] = [-1, point.siblings.indexOf(point)]
  if (await survivesKill(failing)) return undefined
  for (let stride = 1; failing - passing > 1; stride *= 2) {
    // Searches from different points meet at multiples of the stride, and then share their checks.
    const at = Math.max(stride * Math.floor((failing - 1) / stride), Math.floor((passing + failing) / 2))
    if (await survivesKill(at)) passing = at
    else failing = at
  }
  return point.siblings[failing]
}
