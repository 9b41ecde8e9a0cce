/** Checks a crash state, and traces a violation to the lost changes that cause it. */

import { isDeepStrictEqual } from 'node:util'
import {
  type DiskChange,
  type DiskState,
  type FileSystemModel,
  partitionPoint,
  type Survivors,
} from 'holdfast/internal/disk'
import { groupBy } from '../core/group-by.ts'
import type { Violation } from '../core/oracle.ts'
import type { Diagnosis, Verdict } from '../faults/fault-mode.ts'
import { withChanges } from '../trace/crash-states.ts'
import { storeName } from '../trace/disk-image.ts'
import { directoryOf } from '../trace/file-roles.ts'
import type { CrashPoint, TimelineMark } from '../trace/recorder.ts'
import { callOf, describeFate } from './fate.ts'
import type { Remedy } from './remedies.ts'
import {
  describeEffect,
  describeSymptom,
  hasSameSymptom,
  identifySymptom,
  isAlike,
  isError,
  isMilder,
  keepsData,
  loss,
  mayHide,
} from './symptoms.ts'

/** An injected I/O error. */
export interface IoError {
  /** Such as `failed sync` or `short write`. */
  readonly operation: string
  readonly file: string
  readonly phase: string
  /** Whether the call was a read, a query, or an open for reading only. */
  readonly isReading: boolean
  /** Whether the step that met it ended as if nothing had happened. */
  readonly isIgnored: boolean
  /** Whether a call has timed out. The violation may instead name the error of a call that overlapped it. */
  readonly hasHung: boolean
  /** The numbers of the changes that the step would have synced without the error. */
  readonly missedSyncs: ReadonlySet<number>
}

/** The kill from which a history has restarted. */
interface EarlierKill {
  readonly point: CrashPoint<unknown>
  /** The numbers of the changes that the interrupted call would have synced. */
  readonly missedSyncs: ReadonlySet<number>
}

export type CrashName = CrashPoint<unknown>['stop'] | 'power failure'

/** Checks whether some kind of call nearly always changes the file with a role, or its name if `isName` is set. */
export type RoutineFiles = (role: string, isName: boolean) => boolean

export interface Crash {
  readonly point: CrashPoint<unknown>
  /** Whether the store has acknowledged any data by then. */
  readonly hasData: boolean
  /** The error that preceded the crash, if any. */
  readonly error?: IoError | undefined
  readonly earlierKill?: EarlierKill | undefined
  findRoutineFiles(): Promise<RoutineFiles>
  /** Checks a kill at one of the point's siblings. */
  survivesKill(at: number): Promise<boolean>
  check(disk: DiskState, crash: CrashName, point: CrashPoint<unknown>): Promise<Verdict>
}

/** The number of checks that may be spent on restoring single changes. */
const maxShrinkChecks = 40

type FailureFilter = (violation: Violation, survivors: Survivors) => boolean

/** A crash state on which the store fails. It shrinks as lost changes turn out not to matter. */
class FailingState {
  survivors: Survivors
  verdict: Verdict
  /** Becomes `ext4` once the state is one that ext4 allows. It then stays such a state. */
  model: FileSystemModel = 'posix'
  /** The changes whose loss only gets the store past another bug. See {@link findBypass}. */
  bypass: readonly DiskChange[] = []
  readonly crash: Crash
  readonly pending: readonly DiskChange[]

  constructor(crash: Crash, survivors: Survivors, verdict: Verdict) {
    this.crash = crash
    this.pending = crash.point.disk.pending()
    this.survivors = survivors
    this.verdict = verdict
  }

  /** The changes that are lost or torn. */
  get lost(): DiskChange[] {
    return this.pending.filter(({ number }) => this.survivors.get(number) !== 'whole')
  }

  /**
   * Tries the crash state in which `changes` survive too. Switches to that state if the store still fails on
   * it, and `accepts` returns true for the new violation and state.
   */
  async restore(
    changes: readonly DiskChange[],
    model: FileSystemModel = this.model,
    accepts: FailureFilter = () => true,
  ): Promise<void> {
    const kept = this.crash.point.disk.complete(withChanges(this.survivors, changes), model)
    const isSame = this.lost.every(({ number }) =>
      isDeepStrictEqual(kept.get(number), this.survivors.get(number)),
    )
    if (isSame) this.model = model
    else await this.#switchIfFailing(kept, model, accepts)
  }

  /**
   * ext4 persists some changes in order, so it may be unable to lose the first lost change without losing
   * later ones too. Tries the state that keeps only the earlier changes, and switches to it if the store
   * fails with the same symptom.
   */
  async loseLaterChanges(): Promise<void> {
    const [first] = this.lost
    if (first === undefined) return
    const earlier = this.pending.filter(({ number }) => number < first.number)
    const kept = this.crash.point.disk.complete(withChanges(new Map(), earlier), 'ext4')
    if (kept.has(first.number)) return
    const current = this.verdict.violation as Violation
    await this.#switchIfFailing(kept, 'ext4', (violation) => hasSameSymptom(violation, current))
  }

  async #switchIfFailing(
    survivors: Survivors,
    model: FileSystemModel,
    accepts: FailureFilter,
  ): Promise<void> {
    const current = this.verdict.violation as Violation
    // Every further check would wait for the timeout again.
    if (current.isHang) return
    const verdict = await checkState(this.crash, survivors)
    if (verdict.violation === undefined || !accepts(verdict.violation, survivors)) return
    // A harmless habit of the store, which shows in every state, must not take the place of a loss.
    if (isMilder(verdict.violation, current)) return
    // The same holds for another bug, which the baseline may tolerate.
    if (mayHide(verdict.violation, current)) return
    if (this.bypass.length > 0 && !hasSameSymptom(verdict.violation, current)) return
    this.survivors = survivors
    this.verdict = verdict
    this.model = model
  }
}

async function checkState({ point, check }: Crash, survivors: Survivors): Promise<Verdict> {
  const isKill = point.disk.pending().every(({ number }) => survivors.get(number) === 'whole')
  const disk = isKill ? point.disk : point.disk.afterPowerLoss(survivors)
  return { ...(await check(disk, isKill ? point.stop : 'power failure', point)), disk }
}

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
  const groups = groupBy(state.lost, kindOf)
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
  return { ...describeState(state), ...diagnosis, shrinkLosses: () => shrinkLosses(state) }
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
  const groups = groupBy(lost, kindOf)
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
  const groups = groupBy(suspects, kindOf)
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

/** Checks whether a change is unsynced only because an earlier fault has cut its call short. */
const hasMissedSync = ({ earlierKill, error }: Crash, { number }: DiskChange): boolean =>
  [earlierKill, error].some((fault) => fault?.missedSyncs.has(number))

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

/** Adds the fate of each unsynced call to the trace and the timeline. */
function describeState({ crash, pending, lost, survivors, verdict }: FailingState): Verdict {
  const marks = crash.point.marks()
  const calls = groupBy(pending, (change) => `${markOf(marks, change)?.firstChange} ${callOf(change)}`)
  const fates = new Map<TimelineMark | undefined, TimelineMark['fate']>()
  const details: string[] = []
  for (const changes of calls.values()) {
    const [first] = changes as [DiskChange]
    const fileBytes = verdict.disk?.contentOf(first.node)?.size ?? 0
    const { fate, remark } = describeFate(changes, survivors, fileBytes)
    if (fate !== 'persisted') fates.set(markOf(marks, first), fate)
    details.push(`${fate}: ${callOf(first)}${remark ? ` (${remark})` : ''}`)
  }
  const { stop, phase, disk } = crash.point
  const text = lost.length > 0 ? 'power failure' : stop
  return {
    ...verdict,
    trace: [...verdict.trace, ...(lost.length > 0 ? details : [])],
    timeline: [
      ...marks.map((mark) => ({ ...mark, fate: fates.get(mark) })),
      { kind: 'crash', text, phase, firstChange: disk.changeCount },
    ],
  }
}

async function findCause(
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
  if (violation.isHang) return { cause: `a hang after a crash during ${point.phase}`, bug: 'a hang' }
  if (blamed === undefined) return await blameKill(crash, violation)
  const change = describeChange(crash, blamed)
  const mark = markOf(point.marks(), blamed)
  const phase = mark?.phase ?? point.phase
  const isRoutine = (await crash.findRoutineFiles())(
    point.roles.ofPath(mark?.path ?? ''),
    blamed.kind === 'name',
  )
  const places = placesOf(phase, isRoutine)
  const isAcknowledged =
    crash.hasData && acknowledgedPhase(blamed) !== undefined && !hasMissedSync(crash, blamed)
  // A store that cannot even be killed during a change also fails when a power failure interrupts it.
  const explainedBy =
    (!isAcknowledged || blamed.kind === 'name') && isError(violation)
      ? [identifyError(violation, describeTrigger(point, mark)), describeSymptom(violation)]
      : []
  const { earlierKill } = crash
  // If the same loss does harm without the restart, the store cannot handle an interrupted change at all.
  if (earlierKill?.missedSyncs.has(blamed.number) && !(await failsAt(state, earlierKill.point))) {
    // One sync of a directory covers all of its names.
    const path = blamed.kind === 'name' ? directoryOf(blamed) : (mark?.path ?? '')
    return {
      cause: `recovery does not sync the ${change} after a ${earlierKill.point.stop} during ${phase}`,
      remedy: 'unsynced recovery',
      bug: `recovery without a sync of ${point.roles.ofPath(path)}`,
      explainedBy: [...explainedBy, `interrupted ${change} ${placeOf(phase)}`],
    }
  }
  const interrupted = `${describeEffect(violation)} after an interrupted ${change} during ${phase}`
  if (blamed.kind === 'name') {
    const bugs = places.map((place) => `${change} ${place}`)
    explainedBy.unshift(...bugs)
    const path = directoryOf(blamed)
    // If the directory has never been synced, it is chance which of its names is missed first.
    const bug = point.marks().some((other) => other.kind === 'sync' && other.path === path)
      ? bugs[0]
      : `any ${change.split(' ', 1)} in ${point.roles.ofPath(path)}`
    // If the power fails right after the change, the store has had no chance to sync it.
    if (mark === point.marks().at(-1) && !point.isAcknowledgement)
      return { cause: interrupted, remedy: 'interrupted steps', bug, explainedBy }
    const cause = `no directory sync after the ${change} during ${phase}`
    return { cause, remedy: 'unsynced directory', bug, explainedBy }
  }
  if (await isCausedByClose(state))
    return {
      cause: `close leaves the ${change} unsynced`,
      remedy: 'unsynced close',
      bug: 'unsynced at close',
      explainedBy,
    }
  // A call that never syncs this file would also explain the violation, so list that bug in `explainedBy`.
  for (const place of places)
    explainedBy.unshift(`unsynced ${point.roles.ofChange(blamed)} ${place}`, `unsynced ${change} ${place}`)
  const cause = isAcknowledged ? `${phase} leaves its ${change} unsynced` : interrupted
  const bug = isAcknowledged ? `unsynced ${change} ${places[0]}` : `interrupted ${change} ${placeOf(phase)}`
  const remedy = isAcknowledged ? 'unsynced file' : 'torn write'
  return { cause, remedy, bug, explainedBy, isUnsynced: isAcknowledged }
}

/**
 * Checks whether losing these changes is harmless before the store is closed, but causes the violation
 * afterwards. An example is an unsynced index that the store rebuilds after a crash, but trusts after a clean
 * shutdown.
 */
async function isCausedByClose(state: FailingState): Promise<boolean> {
  for (const { before, after } of state.crash.point.closes) {
    if (after === before || !(await failsAt(state, after))) continue
    // A close may only change the symptom, as when its marker lets the store report a loss that was silent
    // before.
    const earlier = await findViolationAt(state, before)
    return earlier === undefined || isMilder(earlier, state.verdict.violation as Violation)
  }
  return false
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
 * Diagnoses a violation that occurs even if no write is lost. Many such bugs have the same symptom, so they
 * are told apart by their trigger: the change or acknowledgement after which kills begin to fail.
 */
async function blameKill(crash: Crash, violation: Violation): Promise<Diagnosis> {
  const symptom = describeSymptom(violation)
  // A kill that loses a truncation has the same cause as one that loses an append. `bugOf` tells the two apart.
  const name = keepsData(violation) ? loss : identifySymptom(violation)
  const { phase, stop } = crash.point
  // An error message identifies a bug, but "missing data" does not.
  const general = isError(violation) ? name : `${name} ${placeOf(phase)}`
  const start = await findFirstFailingKill(crash)
  if (start === undefined) return { cause: `${symptom} after a ${stop} during ${phase}`, bug: general }
  const trigger = describeTrigger(start, start.isAcknowledgement ? undefined : start.marks().at(-1))
  // A call that returns before it has written is itself at fault.
  const place = start.isAcknowledgement ? `in ${start.phase}` : placeOf(start.phase)
  const bug = isError(violation) ? identifyError(violation, trigger) : `${name} ${trigger} ${place}`
  const cause = `${symptom} after a ${start.stop} that follows ${trigger} during ${start.phase}`
  const remedy = remedyForKill(start)
  // If the store has acknowledged no data yet, use the general ID. Several bugs may then share that ID, but
  // tolerating it cannot hide a loss of data.
  return crash.hasData ? { cause, remedy, bug } : { cause, remedy, bug: general, explainedBy: [bug] }
}

/** @param start The first point at which a kill fails. */
function remedyForKill(start: Crash['point']): Remedy | undefined {
  if (!start.isAcknowledgement) return 'interrupted steps'
  // If the call has written something, either it has left out a part, or the recovery does not read all of
  // it.
  const latest = start.marks().findLast(({ kind }) => kind === 'call' || kind === 'write')
  return latest?.kind === 'call' ? 'early return' : undefined
}

/** An error that names its file needs no trigger, which may be an unrelated change by another thread. */
function identifyError(violation: Violation, trigger: string): string {
  const symptom = describeSymptom(violation)
  return symptom.includes(`${storeName}/`) ? symptom : `${symptom} ${trigger}`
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

const describeTrigger = ({ roles }: Crash['point'], mark: TimelineMark | undefined): string =>
  mark?.path === undefined ? 'an acknowledgement' : `a change to ${roles.ofPath(mark.path)}`

export const isOpening = (phase: string): boolean => /^(creation|reopen|recovery)$/.test(phase)

/** Names the code of a phase. Calls share one name, because any of them can start a rotation. */
export const placeOf = (phase: string): string => (isOpening(phase) ? 'in open' : 'in a call')

/**
 * Names the code that is responsible for syncing a file or its directory entry. The names become part of finding
 * IDs, and the most specific one comes first.
 *
 * For one of the {@link RoutineFiles}, the first name includes the method, as in `in delete`.
 * Each method may sync the file in its own way, so tolerating a `delete` that does not sync must not hide a
 * `set` that does not. A file that changes only occasionally, as in a rotation, gets just `in a call`,
 * because the method that happens to change it is a matter of chance.
 */
const placesOf = (phase: string, isRoutine: boolean): string[] =>
  isRoutine && !isOpening(phase) ? [`in ${phase}`, placeOf(phase)] : [placeOf(phase)]

/**
 * Attributes a violation to the partial data that a short write left. A power failure can tear a write in the
 * same way, so the bug is identified as an interrupted write and not as a mishandled I/O error.
 */
export const blameTear = (violation: Violation, { file, phase }: IoError): Diagnosis => ({
  cause: `${describeEffect(violation)} after an interrupted write to ${file} during ${phase}`,
  remedy: 'torn write',
  bug: `interrupted write to ${file} ${placeOf(phase)}`,
})

/** Names what an I/O error has led to. Tolerating a write that is lost must not hide a value that is garbled. */
function identifyOutcome(violation: Violation): string {
  // The message of a timeout names whichever method came next.
  if (violation.isHang) return describeEffect(violation)
  return violation.rule === 'phantom-write' ? describeSymptom(violation) : identifySymptom(violation)
}

/**
 * Attributes a violation to the store's handling of an I/O error. One error handler serves many system calls, so
 * the outcome identifies the bug, and only the cause names the call.
 */
export function blameError(violation: Violation, error: IoError, isRoutine: RoutineFiles): Diagnosis {
  const { operation, file, phase, isIgnored } = error
  const places =
    isIgnored && !isOpening(phase)
      ? placesOf(phase, isRoutine(file, false)).map((place) => `ignored ${place}`)
      : [placeOf(phase)]
  const bugs = places.map((place) => `${identifyOutcome(violation)} after an I/O error ${place}`)
  return {
    cause: `${describeEffect(violation)} after a ${operation} of ${file} during ${phase}`,
    remedy: violation.isHang || error.hasHung ? 'hang after an error' : remedyForError(error),
    bug: bugs[0],
    explainedBy: bugs,
    needsIoError: true,
  }
}

function remedyForError({ operation, isReading, isIgnored }: IoError): Remedy {
  // Reporting a failed sync is not enough, so a store that ignores one needs the same advice.
  if (operation === 'failed sync') return 'failed sync'
  if (!isIgnored) return 'failed step'
  if (isReading) return 'ignored read error'
  return operation === 'short write' ? 'ignored short write' : 'ignored error'
}

/** Diagnoses a violation that goes away if the store is crashed after its I/O error, instead of closed. */
export function blameClose(violation: Violation): Diagnosis {
  return {
    cause: `${describeEffect(violation)} after a close that follows an I/O error`,
    remedy: violation.isHang ? 'hang after an error' : 'close after an error',
    bug: `${identifyOutcome(violation)} from a close after an I/O error`,
    explainedBy: [],
  }
}

/** Tells an explicit change of size from a write, because a store orders it with separate code. */
function describeChange({ point }: Crash, change: DiskChange): string {
  const isResize = change.kind === 'size' ? change.isExplicit : change.kind === 'data' && change.isTruncation
  return point.roles.ofChange(change, isResize ? 'resize of' : 'write to')
}

/** Finds the mark of the call that made `change`. Marks are ordered by their first change. */
function markOf(marks: readonly TimelineMark[], { number }: DiskChange): TimelineMark | undefined {
  for (let at = partitionPoint(marks, ({ firstChange }) => firstChange <= number) - 1; at >= 0; at--)
    if (marks[at]?.kind === 'write' || marks[at]?.kind === 'directory') return marks[at]
  return undefined
}
