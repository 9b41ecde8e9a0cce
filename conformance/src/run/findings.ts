/** Merges the failing trials of a test into one group for each bug, and ranks the groups. */
import { createHash } from 'node:crypto'
import type { Target, Trial } from '../faults/fault-mode.ts'
import { describeSymptom, identifySymptom, isError } from '../faults/symptoms.ts'

/** The trials that show one bug. */
export interface Failure {
  /** The worst of them, and among those the one with the fewest faults and steps. */
  readonly trial: Trial
  readonly occurrences: number
  /** Their distinct causes. */
  readonly causes: ReadonlySet<string>
}

export const causeOf = ({ cause, violation }: Trial): string | undefined =>
  violation && (cause ?? describeSymptom(violation))

/**
 * A bug that occurs before the store has acknowledged any data gets a separate ID. Tolerating it then cannot
 * hide a bug that fails in the same way but loses data.
 */
const atCreation = (bug: string): string => `${bug} at creation`

const plainBugOf = ({ violation, bug, cause }: Trial): string | undefined =>
  violation && (bug ?? cause ?? identifySymptom(violation))

export function bugOf(trial: Trial): string | undefined {
  if (trial.knownAs !== undefined) return trial.knownAs
  const bug = plainBugOf(trial)
  return bug && trial.isBeforeData ? atCreation(bug) : bug
}

/** Lists the other bugs of which the violation may be a consequence. */
export function explanationsOf(trial: Trial): readonly string[] {
  const { isBeforeData, explainedBy = [] } = trial
  if (trial.knownAs !== undefined) return []
  if (!isBeforeData) return explainedBy
  return [plainBugOf(trial) as string, ...explainedBy, ...explainedBy.map(atCreation)]
}

export const findingId = ({ kind }: Target, bug: string): string =>
  createHash('sha1').update(`${kind} ${bug}`).digest('hex').slice(0, 8)

/** Returns a number from 0 to 15. Each criterion outweighs all those after it. */
export function severityOf(trial: Trial): number {
  const { violation, isBeforeData, isStrictPosix, needsIoError, isUnsynced } = trial
  // A store that reports an error may still be repaired, and it cannot mislead its caller.
  const isSilent = violation && !isError(violation) && (violation.rule !== 'unusable' || isUnsynced)
  const criteria = [!isBeforeData, !isStrictPosix, !needsIoError, isSilent]
  return criteria.reduce<number>((severity, isMet) => 2 * severity + (isMet ? 1 : 0), 0)
}

/** Keeps trials with different explanations apart, because another bug may explain only some of them. */
export function addFailure(failures: Map<string, Failure>, trial: Trial): void {
  const key = JSON.stringify([bugOf(trial), explanationsOf(trial)])
  const added = { trial, occurrences: 1, causes: new Set([causeOf(trial) as string]) }
  failures.set(key, combine(added, failures.get(key)))
}

function combine(added: Failure, earlier: Failure | undefined): Failure {
  if (earlier === undefined) return added
  const [trial, best] = [added.trial, earlier.trial]
  const extraFaults = best.faultParams.length - trial.faultParams.length
  const isBetter =
    (severityOf(trial) - severityOf(best) || extraFaults || best.trace.length - trial.trace.length) > 0
  return {
    trial: isBetter ? trial : best,
    occurrences: earlier.occurrences + added.occurrences,
    causes: new Set([...earlier.causes, ...added.causes]),
  }
}

/**
 * Groups failures by bug. A failure that is a consequence of another bug (see `explanationsOf`) is merged
 * into that bug's group, unless that bug is less severe and would hide how serious the failure is.
 */
export function mergeFailures(failures: ReadonlyMap<string, Failure>): Map<string, Failure> {
  const trials = Array.from(failures.values(), ({ trial }) => trial)
  // Whether an error is reported depends on the state, not on the bug.
  const gravity = (trial: Trial): number => severityOf(trial) >> 1
  // A failure that depends on chance has no diagnosis, so it can neither outweigh another one nor explain it.
  const mayExplain = (other: Trial, trial: Trial): boolean =>
    trial.isErratic || (!other.isErratic && gravity(other) >= gravity(trial))
  const findRoot = (trial: Trial): Trial => {
    const [explanation] = explanationsOf(trial)
      .filter((bug) => bug !== bugOf(trial))
      .flatMap((bug) => trials.filter((other) => bugOf(other) === bug && mayExplain(other, trial)))
    return explanation === undefined ? trial : findRoot(explanation)
  }
  const merged = new Map<string, Failure>()
  for (const failure of failures.values()) {
    const trial = findRoot(failure.trial)
    const bug = bugOf(trial) as string
    merged.set(bug, combine({ ...failure, trial }, merged.get(bug)))
  }
  return merged
}
