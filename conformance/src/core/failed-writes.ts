/**
 * The outcome of a failed write is unknown until the store restarts. It may be on disk although reads do not
 * show it, or the reverse, and later calls need not settle that because they may write to other files:
 *
 *     append(X) fails     trim(1) returns     restart
 *     reads:    [A, B]    [B]                 [B] or [B, X]
 *
 * The write takes effect at its own place in the history or not at all. It can therefore neither overwrite a
 * later write nor move one to another index.
 *
 * The same holds for an unacknowledged write that a store recovers without syncing it. It stays in doubt until
 * a power failure, which may undo it but none of the writes that were acknowledged after the restart:
 *
 *     set(a) is killed    restart    set(b) returns    power failure
 *     reads:              {a}        {a, b}            {a, b} or {b}
 */
import { createHash } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import { serialize } from 'node:v8'
import { TooLargeError } from './incomplete-error.ts'
import type { AnySubject } from './subject.ts'

/** A call that was made while the outcome of a write was in doubt. */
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
 * The combinations multiply with each failed call. The numbers of states bound the memory and the time for a
 * short history. A long history has large states, so it reaches the limit on their bytes much earlier.
 */
const limits = { keptStates: 200_000, examinedStates: 5_000_000, comparedBytes: 2 ** 31 }

type Spend = (limit: keyof typeof limits, amount: number) => void

/**
 * Lists the states that a restart may produce, given every combination of outcomes of the failed calls.
 *
 * @param starts The states that may have been on disk before the first of `calls`.
 * @param isWanted Selects among the partial outcomes of the last call, of which there can be millions.
 * @throws {TooLargeError} If there are too many combinations.
 */
export function statesAfterFailedWrites(
  subject: AnySubject,
  starts: readonly unknown[],
  calls: readonly PastCall[],
  isWanted: (state: unknown) => boolean = () => true,
): readonly unknown[] {
  let latest = starts
  let recoverable = latest
  const spent = { keptStates: 0, examinedStates: 0, comparedBytes: 0 }
  const spend: Spend = (limit, amount) => {
    spent[limit] += amount
    if (spent[limit] <= limits[limit]) return
    throw new TooLargeError(
      'a history was not tested, because the store recovered an unexpected state, and its failed writes have too ' +
        'many possible outcomes to tell whether they explain it',
    )
  }
  function count(states: readonly unknown[], total = states.length): readonly unknown[] {
    spend('keptStates', states.length)
    spend('examinedStates', total)
    return states
  }
  for (const [position, { call, before, outcome, durableParts }] of calls.entries()) {
    const visible = subject.apply(before, call)
    const compatible = latest.filter(
      (state) =>
        !subject.misplaces?.(call, before, state) &&
        isDeepStrictEqual(subject.apply(state, call).result, visible.result),
    )
    const applied = count(compatible).map((state) => subject.apply(state, call).state)
    const partial = (outcome === 'durable' ? [] : compatible).flatMap((state) => {
      const states = subject.partialStates?.(state, call, durableParts) ?? []
      return count(position === calls.length - 1 ? states.filter(isWanted) : states, states.length)
    })
    const hasDurablePart = durableParts.length > 0
    if (outcome === 'unknown') latest = [...(hasDurablePart ? [] : latest), ...partial, ...applied]
    // A store may skip a call that changes nothing visible, such as a truncation at the end of the log.
    else if (isDeepStrictEqual(visible.state, before))
      latest = [...latest, ...applied.filter((state, at) => !isDeepStrictEqual(state, compatible[at]))]
    else latest = applied
    latest = distinct(latest, spend)
    recoverable =
      outcome === 'durable' || hasDurablePart
        ? latest
        : distinct([...recoverable, ...partial, ...applied], spend)
  }
  return recoverable
}

/** Most combinations of outcomes lead to the same few states. Equal states that differ in key order stay apart. */
function distinct(states: readonly unknown[], spend: Spend): readonly unknown[] {
  function identify(state: unknown): string {
    const bytes = serialize(state)
    spend('comparedBytes', bytes.length)
    return createHash('sha256').update(bytes).digest('base64')
  }
  return [...new Map(states.map((state) => [identify(state), state])).values()]
}
