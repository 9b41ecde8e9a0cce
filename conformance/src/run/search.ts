/** Runs one fault mode against one target, groups the violations by cause, and shrinks one of each. */

import { setImmediate } from 'node:timers/promises'
import { AdapterError } from '../adapters/index.ts'
import { IncompleteError } from '../core/incomplete-error.ts'
import { shrinkHistory } from '../core/shrink.ts'
import { isHang } from '../core/watchdog.ts'
import { describeSymptom } from '../faults/diagnose.ts'
import type { FaultMode, Target, Trial } from '../faults/fault-mode.ts'

export interface Search {
  readonly counts: Record<string, number>
  readonly warnings: string[]
  /** The shortest failing trial for each cause, and the number of trials that share it. */
  readonly failures: Map<string, { readonly trial: Trial; readonly occurrences: number }>
  /** Why the mode did not do all of its work, if it did not. */
  incomplete?: string | undefined
}

interface SearchOptions {
  readonly seed: number
  readonly effort: number
  readonly onProgress?: ((search: Search) => void) | undefined
}

const maxRounds = 8

export const causeOf = ({ cause, violation }: Trial): string | undefined =>
  violation && (cause ?? describeSymptom(violation))

/** @throws {AdapterError} If a violation shows that the adapter, not the store, is at fault. */
export function rejectInvalidReply(text = ''): void {
  const [, message] = /AdapterError: (.*)/s.exec(text) ?? []
  if (message !== undefined) throw new AdapterError(message)
}

export async function searchForViolations(
  mode: FaultMode,
  target: Target,
  options: SearchOptions,
): Promise<Search> {
  const search: Search = { counts: {}, warnings: [], failures: new Map() }
  const findMissing = () => mode.requiredCounts.find((name) => !search.counts[name])
  // By chance, a short test may generate no durable write. Run more rounds until the coverage is met.
  async function* trials(): AsyncGenerator<Trial> {
    for (let round = 0; round < maxRounds && findMissing() && search.failures.size === 0; round++)
      yield* mode.trials(target, options.seed + round, options.effort)
  }
  try {
    for await (const trial of trials()) {
      addTrial(search, trial)
      options.onProgress?.(search)
      if (isHang(trial.violation?.text)) throw new IncompleteError('the test stopped because the store hung')
      // Yield to the event loop, because in-process histories could otherwise starve other tests.
      await setImmediate()
    }
  } catch (error) {
    if (error instanceof IncompleteError) return { ...search, incomplete: error.message }
    throw error
  }
  const missing = findMissing()
  return { ...search, incomplete: missing && `the test covered no ${missing}. Raise --effort` }
}

function addTrial({ counts, warnings, failures }: Search, trial: Trial): void {
  for (const [name, count] of Object.entries(trial.counts)) counts[name] = (counts[name] ?? 0) + count
  if (trial.warning !== undefined) warnings.push(trial.warning)
  const cause = causeOf(trial)
  if (cause === undefined) return
  // Blame the adapter only if no fault was injected, because corrupt data can also cause a malformed reply.
  if (trial.cause === undefined) rejectInvalidReply(trial.violation?.text)
  const { trial: shortest = trial, occurrences = 0 } = failures.get(cause) ?? {}
  failures.set(cause, {
    trial: trial.trace.length < shortest.trace.length ? trial : shortest,
    occurrences: occurrences + 1,
  })
}

/** Spends up to `attempts` replays on finding a shorter history with the same cause. */
export async function shrinkTrial(
  mode: FaultMode,
  target: Target,
  failing: Trial,
  attempts: number,
): Promise<Trial> {
  let shortest = failing
  let remaining = isHang(failing.violation?.text) ? 0 : attempts
  await shrinkHistory(remaining < 1 ? [] : failing.steps, async (steps) => {
    if (remaining-- < 1) return false
    const trial = await mode.replay(target, steps, shortest.faultParams).catch((error) => {
      if (!(error instanceof IncompleteError)) throw error
    })
    if (!trial || causeOf(trial) !== causeOf(failing)) return false
    shortest = trial
    return true
  })
  return shortest
}
