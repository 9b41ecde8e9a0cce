/** Runs one fault mode against one target until time runs out or a trial fails, then shrinks the failure. */
import { setImmediate } from 'node:timers/promises'
import type { StepChoices } from '../core/draw.ts'
import { shrinkHistory } from '../core/shrink.ts'
import { type FaultMode, SkipError, type Target, type Trial } from '../faults/fault-mode.ts'

interface SearchResult {
  readonly counts: Readonly<Record<string, number>>
  readonly skipReason?: string
  /** The shortest failing trial found. */
  readonly failing?: Trial
}

interface SearchOptions {
  readonly seed: number
  readonly seconds: number
  /** The additional time budget for shrinking a failure. */
  readonly shrinkSeconds: number
  /** Called when a violation is found, before shrinking. */
  readonly onViolation?: (() => void) | undefined
}

export async function searchForViolation(
  mode: FaultMode,
  target: Target,
  options: SearchOptions,
): Promise<SearchResult> {
  const skipReason = await mode.skipReason(target)
  if (skipReason !== undefined) return { counts: {}, skipReason }
  const counts: Record<string, number> = { histories: 0 }
  const signal = AbortSignal.timeout(Math.ceil(options.seconds * 1000))
  try {
    for await (const trial of mode.trials(target, options.seed, signal)) {
      for (const [name, count] of Object.entries({ ...trial.counts, histories: 1 }))
        counts[name] = (counts[name] ?? 0) + count
      if (trial.violation !== undefined) {
        options.onViolation?.()
        return { counts, failing: await shrinkTrial(mode, target, trial, options.shrinkSeconds) }
      }
      // Yield so that the timeout can fire. In-process histories may never reach the event loop.
      await setImmediate()
      if (signal.aborted) break
    }
  } catch (error) {
    if (error instanceof SkipError) return { counts, skipReason: error.message }
    throw error
  }
  const hasRun = Object.entries(counts).some(([name, count]) => name !== 'histories' && count > 0)
  return hasRun ? { counts } : { counts, skipReason: 'time ran out before any fault was injected' }
}

/** Searches for up to `seconds` for the shortest history that violates the same rule. */
async function shrinkTrial(mode: FaultMode, target: Target, failing: Trial, seconds: number): Promise<Trial> {
  const deadline = performance.now() + seconds * 1000
  let shortest = failing
  // Raised below if the failure turns out to be timing-dependent.
  let maxAttempts = 1
  const fails = async (steps: readonly StepChoices[]): Promise<boolean> => {
    for (let attempts = 0; attempts < maxAttempts && performance.now() < deadline; attempts++) {
      const trial = await mode.replay(target, steps, shortest.faultParams)
      if (trial.violation?.rule !== failing.violation?.rule) continue
      shortest = trial
      return true
    }
    return false
  }
  if (!(await fails(failing.steps))) maxAttempts = 5
  await shrinkHistory(failing.steps, fails)
  return shortest
}
