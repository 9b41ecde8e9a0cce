/**
 * Checks the diagnosis of a failing trial before it is reported. A fault is blamed only if the failure repeats with
 * that fault, and does not occur without it.
 */
import { IncompleteError } from '../core/incomplete-error.ts'
import type { Violation } from '../core/oracle.ts'
import { findFailingControl } from '../faults/controls.ts'
import type { FaultMode, Target, Trial, Verdict } from '../faults/fault-mode.ts'
import { describeEffect, describeSymptom, identifySymptom } from '../faults/symptoms.ts'
import { bugOf, explanationsOf, severityOf } from './findings.ts'
import { isKnownBug, type KnownFindings, matchKnown } from './known-findings.ts'

/** A race may strike in most runs. Rechecks are cheap, so there are enough to see it miss. */
const rechecks = 10
const reruns = 3

export class Blame {
  readonly #mode: FaultMode
  readonly #target: Target
  readonly #known: KnownFindings
  /** The bugs that have passed the checks. Their further occurrences need none. */
  readonly #confirmed = new Set<string>()
  /** The bugs that need no fault, and depend on chance. Further checks could not change their IDs. */
  readonly #erratic = new Set<string>()

  constructor(mode: FaultMode, target: Target, known: KnownFindings) {
    this.#mode = mode
    this.#target = target
    this.#known = known
  }

  /** Returns `trial`, or the trial to report in its place. */
  async check(trial: Trial): Promise<Trial> {
    const key = `${bugOf(trial)} ${severityOf(trial)}`
    // Each rerun of a hang would wait for the timeout again.
    if (trial.violation === undefined || trial.violation.isHang || this.#confirmed.has(key)) return trial
    if (this.#erratic.has(key)) return asErratic(trial)
    // A finding that the user has listed must keep its ID, even in a run in which it does not repeat.
    const isKnown = isKnownBug(this.#known, this.#target, bugOf(matchKnown(trial, this.#known)) as string)
    const { steps, faultParams, recheck, needsNoRerun, mode = this.#mode } = trial
    const { rerun = () => mode.replay(this.#target, steps, faultParams) } = trial
    // Chance can play a part in the calls after a crash.
    if (!isKnown && recheck && !(await failsEachTime(trial, recheck, rechecks))) return asErratic(trial)
    const control = await findFailingControl(this.#target, trial)
    if (control !== undefined)
      return { ...(control.isErratic ? asErratic(control) : await this.check(control)), counts: trial.counts }
    // It can also play a part in the run that has left the files. This check comes last, because it costs most.
    if (!isKnown && !needsNoRerun && !(await failsEachTime(trial, rerun, reruns))) {
      if (trial.cause === undefined) this.#erratic.add(key)
      return asErratic(trial)
    }
    this.#confirmed.add(key)
    return trial
  }
}

async function failsEachTime(
  trial: Trial,
  run: () => Promise<Verdict | undefined>,
  count: number,
): Promise<boolean> {
  // The message of an error may quote something that varies, such as the name of a file.
  const describe = ({ violation }: Verdict) => violation && `${describeEffect(violation)} ${violation.item}`
  for (let at = 0; at < count; at++) {
    const again = await run().catch((error) => {
      if (!(error instanceof IncompleteError)) throw error
    })
    if (again && describe(again) !== describe(trial)) return false
  }
  return true
}

/**
 * Keeps the evidence of a failure that depends on chance, and drops its diagnosis. It gets the ID that it would have
 * without a fault, unless another occurrence confirms that diagnosis after all.
 */
function asErratic(trial: Trial): Trial {
  const { steps, faultParams, mode, trace, timeline, disk, keep, counts } = trial
  const violation = trial.violation as Violation
  return {
    ...{ violation, steps, faultParams, mode, trace, timeline, disk, keep, counts },
    isErratic: true,
    cause: `${describeSymptom(violation)} that depends on chance, as in a race`,
    bug: identifySymptom(violation),
    explainedBy: [bugOf(trial) as string, ...explanationsOf(trial)],
  }
}
