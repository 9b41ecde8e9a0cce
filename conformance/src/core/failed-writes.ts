/**
 * The outcome of a failed write is unknown until the store restarts. It may be on disk although reads do not
 * show it, or the reverse, and later calls need not settle that because they may write to other files:
 *
 *     append(X) fails     trim(1) returns     restart
 *     reads:    [A, B]    [B]                 [B] or [B, X]
 *
 * The write takes effect at its own place in the history or not at all. It can therefore neither overwrite a
 * later write nor move one to another index.
 */
import { isDeepStrictEqual } from 'node:util'
import type { AnySubject } from './subject.ts'

/** A call that was made at or after a failure. */
export interface PastCall {
  readonly at: number
  readonly call: unknown
  /** The state that the store showed when the call started. */
  readonly before: unknown
  /** `unknown` is for a call that failed or was interrupted. A `deferred` one is not durable yet. */
  readonly outcome: 'unknown' | 'deferred' | 'durable'
  /** The overlapping writes of the call that were acknowledged, whatever became of the others. */
  readonly durableParts: readonly number[]
}

/**
 * Lists the states that a restart may produce, given every combination of outcomes of the failed calls.
 *
 * @param calls The calls since the store was opened, starting with the first that failed.
 */
export function statesAfterFailedWrites(subject: AnySubject, calls: readonly PastCall[]): unknown[] {
  let latest = calls.slice(0, 1).map(({ before }) => before)
  let recoverable = latest
  for (const { call, before, outcome, durableParts } of calls) {
    const visible = subject.apply(before, call)
    const compatible = latest.filter(
      (state) =>
        !subject.misplaces?.(call, before, state) &&
        isDeepStrictEqual(subject.apply(state, call).result, visible.result),
    )
    const applied = compatible.map((state) => subject.apply(state, call).state)
    const partial = compatible.flatMap((state) => subject.partialStates?.(state, call, durableParts) ?? [])
    const hasDurablePart = durableParts.length > 0
    if (outcome === 'unknown') latest = [...(hasDurablePart ? [] : latest), ...partial, ...applied]
    // A store may skip a call that changes nothing visible, such as a truncation at the end of the log.
    else if (isDeepStrictEqual(visible.state, before)) latest = [...new Set([...latest, ...applied])]
    else latest = applied
    recoverable = outcome === 'durable' || hasDurablePart ? latest : [...recoverable, ...partial, ...applied]
  }
  return recoverable
}
