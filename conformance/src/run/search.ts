/** Runs one fault mode against one target, groups the violations by cause, and shrinks one of each. */

import { setImmediate } from 'node:timers/promises'
import { AdapterError } from '../adapters/index.ts'
import { IncompleteError, NeedsStraceError, unlessIncomplete } from '../core/incomplete-error.ts'
import { shrinkHistory } from '../core/shrink.ts'
import { findFailingControl } from '../faults/controls.ts'
import { emptyTrial, type FaultMode, type Trial } from '../faults/fault-mode.ts'
import type { Target } from '../recording/target.ts'
import { Blame } from './blame.ts'
import { addFailure, bugOf, type Failure, gravityOf, severityOf } from './findings.ts'
import { type KnownFindings, matchKnown } from './known-findings.ts'

export interface Search {
  readonly counts: Record<string, number>
  readonly warnings: string[]
  readonly failures: Map<string, Failure>
  /** The number of checks that the test expects to have made at its end. */
  plannedChecks: number
  /** What the test is doing, if that makes no checks. */
  activity?: string | undefined
  /** Why the mode did not do all of its work, if it did not. */
  incomplete?: string | undefined
  /** Whether strace could do the work that is missing. */
  needsStrace?: boolean
}

interface SearchOptions {
  readonly seed: number
  readonly effort: number
  readonly known: KnownFindings
  readonly onProgress?: ((search: Search, trial: Trial) => void) | undefined
  /** Returns whether to stop after a trial, without doing the rest of the work. */
  readonly stopsAfter?: ((trial: Trial) => boolean) | undefined
}

const reuseAdvice =
  'the test stopped because the store keeps state, such as a cache, from one directory to the next. ' +
  'Clear that state when the store opens. Or tolerate the finding with --update-known, which gives each history a ' +
  'fresh process and is slow'

const maxRounds = 8
/** The replay of a longer history counts as several attempts. */
const stepsPerAttempt = 100

export const planChecks = ({ plan }: FaultMode, effort: number): number => Math.ceil(plan.checks * effort)

export async function searchForViolations(
  mode: FaultMode,
  target: Target,
  options: SearchOptions,
): Promise<Search> {
  const plannedChecks = planChecks(mode, options.effort)
  const search: Search = { counts: {}, warnings: [], failures: new Map(), plannedChecks }
  const findMissing = () => mode.requiredCounts.find((name) => !search.counts[name])
  const hasProblem = () => search.failures.size > 0 || search.incomplete !== undefined
  // By chance, a short test may generate no durable write. Run more rounds until the coverage is met.
  async function* trials(): AsyncGenerator<Trial> {
    for (let round = 0; round < maxRounds && findMissing() && !hasProblem(); round++)
      yield* mode.trials(target, options.seed + round, options.effort)
  }
  const blame = new Blame(mode, target, options.known)
  const { maxHangs = 4 } = mode
  let hangs = 0
  try {
    for await (const found of trials()) {
      if (found.violation) options.onProgress?.({ ...search, activity: 'confirming a failure' }, emptyTrial)
      const trial = matchKnown(await blame.check(found), options.known, target)
      addTrial(search, trial, target)
      search.activity = trial.activity
      if (trial.checksLeft !== undefined)
        search.plannedChecks = (search.counts[mode.plan.counter] ?? 0) + Math.ceil(trial.checksLeft)
      options.onProgress?.(search, trial)
      if (trial.violation?.isHang) hangs += 1
      if (hangs === maxHangs)
        throw new IncompleteError(`the test stopped because the store hung ${hangs} times`)
      if (trial.needsReuse) throw new IncompleteError(reuseAdvice)
      if (options.stopsAfter?.(trial)) throw new IncompleteError('--bail stopped the test')
      // Yield to the event loop, because in-process histories could otherwise starve other tests.
      await setImmediate()
    }
  } catch (error) {
    if (error instanceof IncompleteError)
      return { ...search, incomplete: error.message, needsStrace: error instanceof NeedsStraceError }
    throw error
  }
  const missing = findMissing()
  const remedy = search.failures.size > 0 ? 'Fix its findings first, even known ones' : 'Raise --effort'
  return {
    ...search,
    incomplete: search.incomplete ?? (missing && `the test covered no ${missing}. ${remedy}`),
  }
}

function addTrial(search: Search, trial: Trial, target: Target): void {
  const { counts, warnings, failures } = search
  for (const [name, count] of Object.entries(trial.counts)) counts[name] = (counts[name] ?? 0) + count
  if (trial.warning !== undefined && !warnings.includes(trial.warning)) warnings.push(trial.warning)
  search.incomplete ??= trial.incomplete
  if (trial.violation === undefined) return
  // Blame the adapter only if no fault was injected, because corrupt data can also cause a malformed reply.
  const { adapterProblem } = trial.violation
  if (trial.cause === undefined && adapterProblem !== undefined) throw new AdapterError(adapterProblem)
  addFailure(failures, trial, target)
}

/**
 * Spends up to `attempts` replays on a shorter history with the same bug. Then shrinks its lost writes. A new
 * finding also gets the place of its call, and a more specific remedy if there is one.
 */
export async function shrinkTrial(
  mode: FaultMode,
  target: Target,
  failing: Trial,
  attempts: number,
  known: KnownFindings,
): Promise<Trial> {
  let shortest = failing
  let remaining = failing.violation?.isHang || failing.isErratic || failing.needsReuse ? 0 : attempts
  await shrinkHistory(
    failing.steps,
    () => remaining >= 1,
    async (steps) => {
      remaining -= Math.max(1, steps.length / stepsPerAttempt)
      if (remaining < 0) return false
      const trial = await unlessIncomplete(mode.replay(target, steps, shortest.faultParams))
      if (!trial || bugOf(trial) !== bugOf(failing)) return false
      if (gravityOf(trial) < gravityOf(failing) || severityOf(trial) < severityOf(failing)) return false
      if (matchKnown(trial, known, target).knownAs !== undefined) return false
      shortest = { ...trial, mode }
      return true
    },
  )
  // A shorter history may have slipped into another bug, which needs no fault.
  if (shortest !== failing && (await unlessIncomplete(findFailingControl(target, shortest))))
    shortest = failing
  const shrunk = { ...shortest, ...(await shortest.shrinkLosses?.()) }
  if (shrunk.knownAs !== undefined) return shrunk
  const explanation = shrunk.explain && (await unlessIncomplete(shrunk.explain(shrunk)))
  // The finding stands without its place, whatever goes wrong in that replay, as when strace lacks -k.
  const frames = await shrunk.culprit?.findFrames().catch(() => undefined)
  return { ...shrunk, ...explanation, frames }
}
