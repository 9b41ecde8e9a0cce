/** Tries one ending on one kind of storage until its time is over or something is wrong, and makes that short. */
import { setImmediate } from 'node:timers/promises'
import type { Step } from '../core/draw.ts'
import { shrink } from '../core/shrink.ts'
import { CannotTryError, type Ending, type Target, type Trial } from '../faults/ending.ts'

export interface Tried {
  readonly counts: Readonly<Record<string, number>>
  /** Why it cannot be tried. */
  readonly whyNot?: string
  /** The shortest that was found. */
  readonly failing?: Trial
}

export interface Effort {
  readonly seed: number
  readonly seconds: number
  /** For making a failure short. */
  readonly shrinkSeconds: number
  /** Something is wrong. Before it is made short. */
  readonly onFound?: (() => void) | undefined
}

export async function tryEnding(ending: Ending, target: Target, effort: Effort): Promise<Tried> {
  const whyNot = await ending.whyNot(target)
  if (whyNot !== undefined) return { counts: {}, whyNot }
  const counts: Record<string, number> = { histories: 0 }
  const signal = AbortSignal.timeout(Math.ceil(effort.seconds * 1000))
  try {
    for await (const trial of ending.trials(target, effort.seed, signal)) {
      for (const [name, count] of Object.entries({ ...trial.counts, histories: 1 }))
        counts[name] = (counts[name] ?? 0) + count
      if (trial.finding !== undefined) {
        effort.onFound?.()
        return { counts, failing: await shorten(ending, target, trial, effort.shrinkSeconds) }
      }
      // Histories in this process may never wait for anything: timers would not fire.
      await setImmediate()
      if (signal.aborted) break
    }
  } catch (error) {
    if (error instanceof CannotTryError) return { counts, whyNot: error.message }
    throw error
  }
  const isTried = Object.entries(counts).some(([name, count]) => name !== 'histories' && count > 0)
  return isTried ? { counts } : { counts, whyNot: 'the time was over before it began' }
}

/** The shortest history that breaks the same rule, as far as there is time to look. */
async function shorten(ending: Ending, target: Target, failing: Trial, seconds: number): Promise<Trial> {
  const deadline = performance.now() + seconds * 1000
  let shortest = failing
  // What depends on the clock is tried more often.
  let triesMax = 1
  const fails = async (steps: readonly Step[]): Promise<boolean> => {
    for (let tries = 0; tries < triesMax && performance.now() < deadline; tries++) {
      const trial = await ending.again(target, steps, shortest.end)
      if (trial.finding?.rule !== failing.finding?.rule) continue
      shortest = trial
      return true
    }
    return false
  }
  if (!(await fails(failing.steps))) triesMax = 5
  await shrink(failing.steps, fails)
  return shortest
}
