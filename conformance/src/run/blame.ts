/**
 * Checks the diagnosis of a failing trial before it is reported. A fault is blamed only if the failure repeats with
 * that fault, also in a fresh process, and does not occur without it.
 */
import { isCostly } from '../core/draw.ts'
import { unlessIncomplete } from '../core/incomplete-error.ts'
import type { Violation } from '../core/oracle.ts'
import { blameChance, blameReuse, reuseBug } from '../diagnosis/causes.ts'
import { describeEffect, identifySymptom } from '../diagnosis/symptoms.ts'
import type { Verdict } from '../diagnosis/verdict.ts'
import { findFailingControl, hasExactControls } from '../faults/controls.ts'
import { emptyTrial, type FaultMode, type Trial } from '../faults/fault-mode.ts'
import { inFreshProcesses, usesFreshProcesses } from '../recording/storage-process.ts'
import type { Target } from '../recording/target.ts'
import { bugOf, explanationsOf, severityOf } from './findings.ts'
import { type KnownFindings, matchKnown } from './known-findings.ts'

/** A race may strike in most runs. Rechecks are cheap, so there are enough to see it miss. */
const rechecks = 10
const reruns = 3
/** To look like reuse, a race must miss this many runs in fresh processes, and strike in as many others. */
const reuseRuns = 5

export class Blame {
  readonly #mode: FaultMode
  readonly #target: Target
  readonly #known: KnownFindings
  /** The bugs that have passed the checks. Their further occurrences are not repeated. */
  readonly #confirmed = new Set<string>()
  /** The causes that have passed their controls. A finding lists all of its causes, so each needs them. */
  readonly #controlled = new Set<string>()
  /** The bugs that need no fault, and depend on chance. Further checks could not change their IDs. */
  readonly #erratic = new Set<string>()
  /** For the symptoms that depend on chance, whether a fresh process has shown them. */
  readonly #occursFresh = new Map<string, boolean>()

  constructor(mode: FaultMode, target: Target, known: KnownFindings) {
    this.#mode = mode
    this.#target = target
    this.#known = known
  }

  /** Returns `trial`, or the trial to report in its place. */
  async check(found: Trial): Promise<Trial> {
    // Each rerun of a hang would wait for the timeout again.
    const { violation } = found
    if (violation === undefined || violation.isHang) return found
    const isExact = await hasExactControls(this.#target, found)
    const trial = isExact ? found : { ...found, mayNeedNoFault: true }
    const key = `${bugOf(trial)} ${severityOf(trial)} ${isExact}`
    if (this.#confirmed.has(key)) return (await this.#blameControl(trial, key)) ?? trial
    if (this.#erratic.has(key)) return this.#asErratic(trial)
    // A known finding must keep its cause, even in a run in which it does not repeat.
    const isKnown = matchKnown(trial, this.#known, this.#target).knownAs !== undefined
    const { recheck, needsNoRerun } = trial
    // Chance can play a part in the calls after a crash.
    if (!isKnown && recheck && !(await failsEachTime(trial, recheck, rechecks)))
      return await this.#blameChance(trial, recheck)
    const control = await this.#blameControl(trial, key)
    if (control !== undefined) return control
    // It can also play a part in the run that has left the files. These checks come last, because they cost
    // most.
    if (
      !isKnown &&
      !needsNoRerun &&
      !(await failsEachTime(trial, () => this.#rerun(trial), countReruns(trial)))
    ) {
      if (trial.cause === undefined) this.#erratic.add(key)
      return await this.#blameChance(trial)
    }
    if (!isKnown && (await this.#passesFresh(trial))) {
      if (await alwaysFails(() => this.#rerun(trial))) return asReuse(trial)
      // The reruns have failed and then passed, as when they move to a process with other state.
      if (!needsNoRerun) {
        this.#occursFresh.set(identifySymptom(violation), false)
        return this.#asErratic(trial)
      }
    }
    this.#confirmed.add(key)
    return trial
  }

  /** Returns the trial to report instead, if the store fails in the same way without a fault. */
  async #blameControl(trial: Trial, key: string): Promise<Trial | undefined> {
    const cause = `${key} ${trial.cause}`
    if (this.#confirmed.has(key) && this.#controlled.has(cause)) return undefined
    const control = await findFailingControl(this.#target, trial)
    if (control === undefined) {
      this.#controlled.add(cause)
      return undefined
    }
    const blamed = await (control.isErratic ? this.#blameChance(control) : this.check(control))
    return { ...blamed, counts: trial.counts }
  }

  /**
   * A failure that `run` does not repeat exactly may still be due to reuse, because processes differ in
   * state.
   */
  async #blameChance(trial: Trial, run: Repeat = () => this.#rerun(trial)): Promise<Trial> {
    const symptom = identifySymptom(trial.violation as Violation)
    const occursFresh = this.#occursFresh.get(symptom)
    if (occursFresh || !this.#reusesProcesses()) return this.#asErratic(trial)
    const failsReused = (await alwaysFails(run)) || (await recoveryNeedsReuse(trial))
    // Fresh processes are slow, so they run again for a symptom only if they can decide its cause.
    if (failsReused || occursFresh === undefined) {
      const passes = await passesFresh(run)
      if (passes && failsReused) return asReuse(trial)
      this.#occursFresh.set(symptom, !passes)
    }
    return this.#asErratic(trial)
  }

  /**
   * Keeps the evidence of a failure that depends on chance, and drops its diagnosis. It gets the ID that it
   * would have without a fault, unless another occurrence confirms that diagnosis after all.
   */
  #asErratic(trial: Trial): Trial {
    const violation = trial.violation as Violation
    const mayNeedReuse = this.#occursFresh.get(identifySymptom(violation)) === false
    const diagnosis = blameChance(violation)
    return {
      ...evidenceOf(trial),
      ...diagnosis,
      warning: mayNeedReuse
        ? `no fresh process has repeated "${diagnosis.cause}", so it may depend on an earlier history`
        : undefined,
      explainedBy: [bugOf(trial) as string, ...explanationsOf(trial), ...(mayNeedReuse ? [reuseBug] : [])],
    }
  }

  #rerun({ steps, faultParams, rerun, mode = this.#mode }: Trial): Promise<Verdict | undefined> {
    return rerun?.() ?? mode.replay(this.#target, steps, faultParams)
  }

  /** Repeats the whole history, because an earlier one may also have affected what the store wrote. */
  async #passesFresh(trial: Trial): Promise<boolean> {
    if (!this.#reusesProcesses()) return false
    // The long history was recorded in a fresh process, so only its recovery can have met another history's state.
    if (trial.recheck && isCostly(trial.steps)) return await passesFresh(trial.recheck)
    // A run that makes the missing sync never reaches the crash point, which is named by its unsynced
    // changes.
    const ifMissed = trial.needsNoRerun ? async () => emptyTrial : trial.recheck
    return await passesFresh(async () => (await this.#rerun(trial)) ?? ifMissed?.())
  }

  /** The checker of an unmodified program starts anew for each state. */
  #reusesProcesses(): boolean {
    return this.#target.kind !== 'program' && !usesFreshProcesses()
  }
}

/** Runs a trial again. Resolves with `undefined` if that run cannot tell. */
type Repeat = () => Promise<Verdict | undefined>

const passesFresh = (run: Repeat): Promise<boolean> =>
  inFreshProcesses(() => isAlways(run, ({ violation }) => violation === undefined))

const alwaysFails = (run: Repeat): Promise<boolean> =>
  isAlways(run, ({ violation }) => violation !== undefined)

/**
 * The failing history may have replaced what the process had cached, so that it passes a second time. This check
 * repeats the earlier recoveries too. The same files must pass in a fresh process. Otherwise they were
 * written wrongly, which a race explains as well as a cache does.
 */
async function recoveryNeedsReuse({ recheck, recheckReused }: Trial): Promise<boolean> {
  if (recheck === undefined || recheckReused === undefined) return false
  return (await alwaysFails(recheckReused)) && (await passesFresh(recheck))
}

async function isAlways(run: Repeat, isExpected: (verdict: Verdict) => boolean): Promise<boolean> {
  for (let at = 0; at < reuseRuns; at++) {
    const verdict = await unlessIncomplete(run())
    if (verdict === undefined || !isExpected(verdict)) return false
  }
  return true
}

/**
 * On a busy machine, overlapping calls often finish in the same wrong order, and so lose the same value in
 * half of all runs. A few reruns would not show that as a race. Those with an I/O error are too slow to make
 * more of them.
 */
function countReruns({ violation, needsIoError, steps }: Trial): number {
  if (violation?.followsOverlap && !needsIoError) return isCostly(steps) ? reruns : rechecks
  return isCostly(steps) ? 1 : reruns
}

async function failsEachTime(trial: Trial, run: Repeat, count: number): Promise<boolean> {
  // The message of an error may quote something that varies, such as the name of a file.
  const describe = ({ violation }: Verdict) => violation && `${describeEffect(violation)} ${violation.item}`
  let needed = count
  for (let at = 0; at < needed; at++) {
    const again = await unlessIncomplete(run())
    if (again && describe(again) !== describe(trial)) return false
    // With so few keys, a race can strike the same one several times in a row. Its values then differ.
    if (again?.violation?.item !== undefined && again.violation.text !== trial.violation?.text)
      needed = rechecks
  }
  return true
}

function evidenceOf(trial: Trial): Trial {
  const { violation, steps, faultParams, mode, trace, timeline, disk, keep, counts } = trial
  return { violation, steps, faultParams, mode, trace, timeline, disk, keep, counts }
}

const asReuse = (trial: Trial): Trial => ({
  ...evidenceOf(trial),
  ...blameReuse(trial.violation as Violation),
})
