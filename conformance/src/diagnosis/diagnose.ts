/** Checks a crash state, and narrows a violation down to the lost changes that cause it. */
import type { DiskChange, Survivors } from 'holdfast/internal/disk'
import type { Violation } from '../core/oracle.ts'
import { withChanges } from '../trace/crash-states.ts'
import { type Crash, checkState, describeChange, hasMissedSync, markOf, toCulprit } from './crash.ts'
import { FailingState, type FailureFilter } from './failing-state.ts'
import { describeState } from './fate.ts'
import { findCause } from './find-cause.ts'
import { describeEffect, hasSameSymptom, isMilder, mayHide } from './symptoms.ts'
import type { Verdict } from './verdict.ts'
import { explainZeros } from './zeros.ts'

/** The number of checks that may be spent on restoring single changes. */
const maxShrinkChecks = 40

export async function diagnose(crash: Crash, survivors: Survivors): Promise<Verdict> {
  const verdict = await checkState(crash, survivors)
  if (verdict.violation === undefined) return verdict
  const state = new FailingState(crash, survivors, verdict)
  const marks = crash.point.marks()
  const lastAcknowledgement = marks.findLast(({ kind }) => kind === 'acknowledgement')
  const acknowledgedPhase = (change: DiskChange): string | undefined =>
    change.number < (lastAcknowledgement?.firstChange ?? 0) ? markOf(marks, change)?.phase : undefined
  const kindOf = (change: DiskChange): string =>
    `${describeChange(crash, change)} ${acknowledgedPhase(change)} ${hasMissedSync(crash, change)}`
  state.bypass = await findBypass(state, kindOf)
  await state.restore(state.lost)
  await state.restore([], 'ext4')
  const groups = Map.groupBy(state.lost, kindOf)
  for (const group of Array.from(groups.values(), (changes) => new Set(changes)).reverse())
    if (state.lost.some((change) => !group.has(change))) await state.restore([...group])
  // Try ext4 again, because it may allow the state now that fewer changes are lost.
  await state.restore([], 'ext4')
  const blamed = await findBlamedChange(state, kindOf)
  if (state.model === 'posix') await state.loseLaterChanges()
  const diagnosis = {
    ...(await findCause(state, blamed, acknowledgedPhase)),
    needsLoss: state.lost.length > 0,
    isBeforeData: !crash.hasData,
    isStrictPosix: state.model === 'posix',
    recheck: () => checkState(crash, state.survivors),
    // The recording shows that the store has acknowledged a call without syncing a change that matters.
    needsNoRerun: state.lost.some((change) => acknowledgedPhase(change) !== undefined),
  }
  const namesLoss = blamed !== undefined && diagnosis.culprit?.mark === markOf(marks, blamed)
  return {
    ...describeState(state),
    ...diagnosis,
    async shrinkLosses() {
      const shrunk = await shrinkLosses(state)
      if (!namesLoss || state.lost.includes(blamed)) return shrunk
      // The history must show the call that the report locates.
      const other = state.lost.find((change) => kindOf(change) === kindOf(blamed))
      return { ...shrunk, culprit: other && toCulprit(crash, markOf(marks, other)) }
    },
    explain: async ({ remedy }) => (remedy === 'torn write' ? await explainZeros(state) : {}),
  }
}

/**
 * Returns the changes whose loss only gets the store past another bug. For example, a store that cannot
 * remove a stale lock file fails after a kill, and reaches its data only if that file is lost. If the store
 * works when nothing else is lost, the violation must come from a second bug.
 */
async function findBypass(
  { crash, lost, survivors, verdict }: FailingState,
  kindOf: (change: DiskChange) => string,
): Promise<DiskChange[]> {
  const current = verdict.violation as Violation
  const groups = Map.groupBy(lost, kindOf)
  if (groups.size < 2 || current.isHang) return []
  const { violation: afterKill } = await checkState(crash, withChanges(survivors, lost))
  if (afterKill === undefined || afterKill.isHang || hasSameSymptom(afterKill, current)) return []
  for (const group of groups.values()) {
    const others = lost.filter((change) => !group.includes(change))
    const kept = crash.point.disk.complete(withChanges(survivors, others), 'posix')
    const { violation } = await checkState(crash, kept)
    if (violation === undefined || isMilder(violation, current)) return group
  }
  return []
}

/**
 * Returns the lost change that the cause names, which is usually the first. But the state may still lose
 * changes that do not matter, because ext4 or the symptom has kept them from being restored. So prefer a
 * change whose survival ends the violation.
 */
async function findBlamedChange(
  { crash, lost, bypass, survivors, verdict }: FailingState,
  kindOf: (change: DiskChange) => string,
): Promise<DiskChange | undefined> {
  const current = verdict.violation as Violation
  const suspects = lost.filter((change) => !bypass.includes(change))
  const groups = Map.groupBy(suspects, kindOf)
  if (groups.size < 2 || current.isHang) return suspects[0]
  let failing = survivors
  for (const group of groups.values()) {
    const kept = crash.point.disk.complete(withChanges(failing, group), 'posix')
    const { violation } = await checkState(crash, kept)
    if (violation === undefined || isMilder(violation, current)) return group[0]
    // Behind a bypass the symptom is kept, so the cause must name the loss that has this symptom.
    if (bypass.length > 0 && !hasSameSymptom(violation, current)) return group[0]
    // The state may have several losses that are each enough, because on ext4 none can be restored alone.
    if (!mayHide(violation, current)) failing = kept
  }
  return suspects.find(({ number }) => failing.get(number) !== 'whole') ?? suspects[0]
}

/**
 * Restores ever smaller runs of the lost changes, for as long as the effect stays the same. The cause usually
 * names the first lost change, so that must stay the same kind of change too, or the history would contradict
 * the cause.
 */
async function shrinkLosses(state: FailingState): Promise<Verdict> {
  const effect = describeEffect(state.verdict.violation as Violation)
  const describeFirstLoss = (survivors: Survivors): string | undefined => {
    const first = state.pending.find(({ number }) => survivors.get(number) !== 'whole')
    return first && describeChange(state.crash, first)
  }
  const blamed = describeFirstLoss(state.survivors)
  const isSameBug: FailureFilter = (violation, survivors) =>
    describeEffect(violation) === effect && describeFirstLoss(survivors) === blamed
  let checks = 0
  for (let size = Math.floor(state.lost.length / 2); size > 0; size = Math.floor(size / 2))
    for (let end = state.lost.length; end > 0 && checks < maxShrinkChecks; end -= size) {
      const run = state.lost.slice(Math.max(0, end - size), end)
      if (run.length === state.lost.length) break
      checks += 1
      await state.restore(run, state.model, isSameBug)
    }
  return describeState(state)
}
