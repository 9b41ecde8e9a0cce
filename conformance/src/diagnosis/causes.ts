/**
 * The sentence of every cause, and the `bug` of which its ID is a hash. Users keep both in their baselines, so
 * `test/diagnosis/golden.test.ts` pins them. Nothing reads a fact back from these sentences.
 */
import type { Violation } from '../core/oracle.ts'
import { isOpening, placeOf } from '../recording/phases.ts'
import { storeName } from '../trace/disk-image.ts'
import type { TimelineMark } from '../trace/recorder.ts'
import { type Crash, type CrashName, type IoError, type RoutineFiles, toCulprit } from './crash.ts'
import type { Remedy } from './remedies.ts'
import { describeEffect, describeSymptom, identifySymptom, isError, keepsData, loss } from './symptoms.ts'
import type { Diagnosis } from './verdict.ts'

/** The lost change that a cause names. */
export interface Loss {
  readonly violation: Violation
  /** Such as `write to store/#.log`. */
  readonly change: string
  /** The phase that has made the change. */
  readonly phase: string
  /** Whether it changes one of the {@link RoutineFiles}. */
  readonly isRoutine: boolean
  /** Its name in {@link describeTrigger}, if a kill could interrupt it in the same way. */
  readonly trigger: string | undefined
}

// Power failures

export const blameCrashForHang = (phase: string): Diagnosis => ({
  cause: `a hang after a crash during ${phase}`,
  bug: 'a hang',
})

/** @param unsynced The role of the file or directory that the recovery should have synced. */
export function blameRecovery(lost: Loss, stop: CrashName, unsynced: string): Diagnosis {
  const { change, phase } = lost
  return {
    cause: `recovery does not sync the ${change} after a ${stop} during ${phase}`,
    remedy: 'unsynced recovery',
    bug: `recovery without a sync of ${unsynced}`,
    explainedBy: [...bugsOfKill(lost), `interrupted ${change} ${placeOf(phase)}`],
  }
}

interface LostName {
  readonly operation: string
  /** The role of its directory. */
  readonly directory: string
  readonly wasEverSynced: boolean
  readonly isInterrupted: boolean
}

export function blameLostName(lost: Loss, name: LostName): Diagnosis {
  const { change, phase, isRoutine } = lost
  const bugs = placesOf(phase, isRoutine).map((place) => `${change} ${place}`)
  const explainedBy = [...bugs, ...bugsOfKill(lost)]
  // If the directory has never been synced, it is chance which of its names is missed first.
  const bug = name.wasEverSynced ? bugs[0] : `any ${name.operation} in ${name.directory}`
  if (name.isInterrupted)
    return { cause: describeInterruption(lost), remedy: 'interrupted steps', bug, explainedBy }
  const cause = `no directory sync after the ${change} during ${phase}`
  return { cause, remedy: 'unsynced directory', bug, explainedBy }
}

export const blameUnsyncedClose = (lost: Loss): Diagnosis => ({
  cause: `close leaves the ${lost.change} unsynced`,
  remedy: 'unsynced close',
  bug: 'unsynced at close',
  explainedBy: bugsOfKill(lost),
})

/** @param asWrite The change, named as a write even if it is a resize. */
export function blameLostData(lost: Loss, asWrite: string, isAcknowledged: boolean): Diagnosis {
  const { change, phase, isRoutine } = lost
  const places = placesOf(phase, isRoutine)
  // A call that never syncs this file would also explain the violation.
  const unsynced = places
    .toReversed()
    .flatMap((place) => [`unsynced ${asWrite} ${place}`, `unsynced ${change} ${place}`])
  const cause = isAcknowledged ? `${phase} leaves its ${change} unsynced` : describeInterruption(lost)
  const bug = isAcknowledged ? `unsynced ${change} ${places[0]}` : `interrupted ${change} ${placeOf(phase)}`
  const remedy = isAcknowledged ? 'unsynced file' : 'torn write'
  return { cause, remedy, bug, explainedBy: [...unsynced, ...bugsOfKill(lost)], isUnsynced: isAcknowledged }
}

const describeInterruption = ({ violation, change, phase }: Loss): string =>
  `${describeEffect(violation)} after an interrupted ${change} during ${phase}`

/** A store that cannot even be killed during a change also fails when a power failure interrupts it. */
const bugsOfKill = ({ violation, trigger }: Loss): string[] =>
  trigger !== undefined && isError(violation)
    ? [identifyError(violation, trigger), describeSymptom(violation)]
    : []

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

// Kills

/**
 * Diagnoses a violation that occurs even if no write is lost. Many such bugs have the same symptom, so they
 * are told apart by their trigger: the change or acknowledgement after which kills begin to fail.
 *
 * @param start The first point at which a kill fails, or `undefined` if only later calls do.
 */
export function blameKill(violation: Violation, crash: Crash, start: Crash['point'] | undefined): Diagnosis {
  const symptom = describeSymptom(violation)
  // A kill that loses a truncation has the same cause as one that loses an append. `bugOf` tells the two apart.
  const name = keepsData(violation) ? loss : identifySymptom(violation)
  const { phase, stop } = crash.point
  // An error message identifies a bug, but "missing data" does not.
  const general = isError(violation) ? name : `${name} ${placeOf(phase)}`
  if (start === undefined) return { cause: `${symptom} after a ${stop} during ${phase}`, bug: general }
  const mark = start.isAcknowledgement ? undefined : start.marks().at(-1)
  const trigger = describeTrigger(start, mark)
  // A call that returns before it has written is itself at fault.
  const place = start.isAcknowledgement ? `in ${start.phase}` : placeOf(start.phase)
  const bug = isError(violation) ? identifyError(violation, trigger) : `${name} ${trigger} ${place}`
  const cause = `${symptom} after a ${start.stop} that follows ${trigger} during ${start.phase}`
  const common = { cause, remedy: remedyForKill(start), culprit: toCulprit(crash, mark) }
  // If the store has acknowledged no data yet, use the general ID. Several bugs may then share that ID, but
  // tolerating it cannot hide a loss of data.
  return crash.hasData ? { ...common, bug } : { ...common, bug: general, explainedBy: [bug] }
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

export const describeTrigger = ({ roles }: Crash['point'], mark: TimelineMark | undefined): string =>
  mark?.path === undefined ? 'an acknowledgement' : `a change to ${roles.ofPath(mark.path)}`

// I/O errors

/**
 * Attributes a violation to the partial data that a short write left. A power failure can tear a write in the
 * same way, so the bug is identified as an interrupted write and not as a mishandled I/O error.
 */
export const blameTear = (violation: Violation, { file, phase, culprit }: IoError): Diagnosis => ({
  cause: `${describeEffect(violation)} after an interrupted write to ${file} during ${phase}`,
  remedy: 'torn write',
  bug: `interrupted write to ${file} ${placeOf(phase)}`,
  culprit,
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
  const { failure, file, phase, isIgnored } = error
  const operation = failure === 'short write' ? failure : `failed ${failure}`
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
    culprit: error.culprit,
    needsIoError: true,
  }
}

function remedyForError({ failure, isReading, isIgnored }: IoError): Remedy {
  // Reporting a failed sync is not enough, so a store that ignores one needs the same advice.
  if (failure === 'sync') return 'failed sync'
  if (!isIgnored) return 'failed step'
  if (isReading) return 'ignored read error'
  return failure === 'short write' ? 'ignored short write' : 'ignored error'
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

// Corruption, and failures that need no fault

/** @param file The role of the file that `action` has damaged. */
export const blameCorruption = (violation: Violation, action: string, file: string): Diagnosis => ({
  cause: `${describeSymptom(violation)} after corruption of ${file} (${action})`,
  remedy: 'undetected corruption',
  bug: `${describeEffect(violation)} after corruption of ${file}`,
  needsIoError: true,
})

/** It gets the ID that it would have without a fault. */
export const blameChance = (violation: Violation): Diagnosis => ({
  cause: `${describeSymptom(violation)} that depends on chance, as in a race`,
  // Without overlapping calls, the chance comes from the store's own threads, which the tests cannot see.
  remedy: violation.followsOverlap ? 'race' : undefined,
  bug: identifySymptom(violation),
  isErratic: true,
})

/** One ID covers every symptom, because the state that a process keeps can cause any of them. */
export const reuseBug = 'state from an earlier history'

export const blameReuse = (violation: Violation): Diagnosis => ({
  cause: `${describeSymptom(violation)} only in a process that is reused between histories`,
  remedy: 'state in the process',
  bug: reuseBug,
  needsReuse: true,
})
