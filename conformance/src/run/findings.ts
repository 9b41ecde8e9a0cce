/** Merges the failing trials of a test into one group for each bug, and ranks the groups. */
import { createHash } from 'node:crypto'
import type { Violation } from '../core/oracle.ts'
import { describeSymptom, harmOf, harms, identifySymptom, isError, keepsData } from '../diagnosis/symptoms.ts'
import type { Entry, Trial } from '../faults/fault-mode.ts'
import type { Target } from '../recording/target.ts'

/** The trials that show one bug. */
export interface Failure {
  /** The gravest of them, and among those the one with the fewest faults and steps. */
  readonly trial: Trial
  readonly occurrences: number
  /** The highest of their severities. */
  readonly severity: number
  /** Their distinct causes. */
  readonly causes: ReadonlySet<string>
  /** Their distinct entries, keyed by their text. See {@link entriesOf}. */
  readonly entries: ReadonlyMap<string, Entry>
}

export const causeOf = ({ cause, violation }: Trial): string | undefined =>
  violation && (cause ?? describeSymptom(violation))

/**
 * Lists the names of `bug` in a trial, from the most general to the trial's own. A bug gets a separate name if it
 * occurs before the store has acknowledged any data, or keeps all of that data. Tolerating it then cannot hide a
 * bug that has the same cause but loses data.
 */
function namesOf(bug: string, { violation, isBeforeData, needsReuse }: Trial): string[] {
  const names = isBeforeData ? [bug, `${bug} at creation`] : [bug]
  // Listing the reuse tolerates nothing: the test starts again with fresh processes.
  if (violation === undefined || !keepsData(violation) || needsReuse) return names
  const symptom = identifySymptom(violation)
  // One option allows trimmed entries, whatever brings them back.
  return violation.excess === 'trimmed'
    ? [...names, symptom]
    : [...names, ...names.map((name) => `${name}: ${symptom}`)]
}

const plainBugOf = ({ violation, bug, cause }: Trial): string | undefined =>
  violation && (bug ?? cause ?? identifySymptom(violation))

export function bugOf(trial: Trial): string | undefined {
  const bug = plainBugOf(trial)
  return trial.knownAs ?? (bug && namesOf(bug, trial).at(-1))
}

/** Lists the other bugs of which the violation may be a consequence. */
export function explanationsOf(trial: Trial): readonly string[] {
  if (trial.knownAs !== undefined) return []
  const withoutFault = trial.mayNeedNoFault ? [identifySymptom(trial.violation as Violation)] : []
  const bugs = [...withoutFault, plainBugOf(trial) as string, ...(trial.explainedBy ?? [])]
  return bugs.flatMap((bug) => namesOf(bug, trial)).filter((bug) => bug !== bugOf(trial))
}

export const findingId = ({ kind }: Target, bug: string): string =>
  createHash('sha1').update(`${kind} ${bug}`).digest('hex').slice(0, 8)

export const errorSuffix = ', with an error'

/** Returns the entries that tolerate a failing trial, or else the one that would. */
export function entriesOf(trial: Trial, target: Target): readonly Entry[] {
  // The cause of a missing sync does not name its effect. A tolerated error must not hide a silent loss.
  const isReported = trial.remedy?.startsWith('unsynced') && isError(trial.violation as Violation)
  const suffix = isReported ? errorSuffix : ''
  return (
    trial.knownEntries ?? [{ id: findingId(target, bugOf(trial) as string), cause: causeOf(trial) + suffix }]
  )
}

const isDataAtStake = ({ violation, isBeforeData }: Trial): boolean =>
  !isBeforeData && harmOf(violation as Violation) === harms.other

/** Returns a number from 0 to 15: first what is at stake, and then how ordinary a fault is enough. */
export function gravityOf(trial: Trial): number {
  const { violation, isStrictPosix, needsIoError } = trial
  const stakes = harmOf(violation as Violation) + Number(isDataAtStake(trial))
  return 4 * stakes + (isStrictPosix ? 0 : 2) + (needsIoError ? 0 : 1)
}

/** Like {@link gravityOf}, but puts a silent loss of acknowledged data above all else. See `Finding.severity`. */
export function severityOf(trial: Trial): number {
  const violation = trial.violation as Violation
  // A store that reports an error may still be repaired, and it cannot mislead its caller.
  const isSilent = !isError(violation) && (violation.rule !== 'unusable' || trial.isUnsynced)
  return gravityOf(trial) + (isSilent && isDataAtStake(trial) ? 4 : 0)
}

/** Keeps trials with different explanations apart, because another bug may explain only some of them. */
export function addFailure(failures: Map<string, Failure>, trial: Trial, target: Target): void {
  const key = JSON.stringify([bugOf(trial), explanationsOf(trial)])
  const added = {
    trial,
    occurrences: 1,
    severity: severityOf(trial),
    causes: new Set([causeOf(trial) as string]),
    entries: new Map(entriesOf(trial, target).map((entry) => [JSON.stringify(entry), entry])),
  }
  failures.set(key, combine(added, failures.get(key)))
}

function combine(added: Failure, earlier: Failure | undefined): Failure {
  if (earlier === undefined) return added
  const [trial, best] = [added.trial, earlier.trial]
  const extraFaults = best.faultParams.length - trial.faultParams.length
  const extraHarm = gravityOf(trial) - gravityOf(best) || severityOf(trial) - severityOf(best)
  const isBetter = (extraHarm || extraFaults || best.trace.length - trial.trace.length) > 0
  return {
    trial: isBetter ? trial : best,
    occurrences: earlier.occurrences + added.occurrences,
    severity: Math.max(earlier.severity, added.severity),
    causes: new Set([...earlier.causes, ...added.causes]),
    entries: new Map([...earlier.entries, ...added.entries]),
  }
}

/**
 * Groups failures by bug. A failure that is a consequence of another bug (see `explanationsOf`) is merged
 * into that bug's group, unless that bug is less severe and would hide how serious the failure is.
 */
export function mergeFailures(failures: ReadonlyMap<string, Failure>): Map<string, Failure> {
  const trials = Array.from(failures.values(), ({ trial }) => trial)
  // Gravity counts and not severity, because whether an error is reported depends on the state, not on the bug.
  // A failure that depends on chance has no diagnosis, so it can neither outweigh another one nor explain it.
  const mayExplain = (other: Trial, trial: Trial): boolean =>
    trial.isErratic || (!other.isErratic && gravityOf(other) >= gravityOf(trial))
  const findRoot = (trial: Trial): Trial => {
    const [explanation] = explanationsOf(trial).flatMap((bug) =>
      trials.filter((other) => bugOf(other) === bug && mayExplain(other, trial)),
    )
    return explanation === undefined ? trial : findRoot(explanation)
  }
  const merged = new Map<string, Failure>()
  for (const failure of failures.values()) {
    const trial = findRoot(failure.trial)
    const bug = bugOf(trial) as string
    const causes =
      failure.trial.mayNeedNoFault && trial.cause === undefined ? new Set<string>() : failure.causes
    merged.set(bug, combine({ ...failure, trial, causes }, merged.get(bug)))
  }
  return merged
}
