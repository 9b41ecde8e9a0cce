/**
 * A slow test may repeat its check with further seeds, backends or variants. `.ci/run` leaves out the costly
 * repetitions. `.ci/run --full` sets HOLDFAST_FULL=1, which adds them.
 */
import assert from 'node:assert/strict'

const { HOLDFAST_FULL = '' } = process.env
assert(['', '1'].includes(HOLDFAST_FULL), `Invalid HOLDFAST_FULL "${HOLDFAST_FULL}": expected 1 or nothing`)

export const isFullRun = HOLDFAST_FULL === '1'

/** Returns all cases in a full run, and otherwise those that are no repetition. */
export function casesToRun<T>(cases: readonly T[], isRepetition: (one: T) => boolean): readonly T[] {
  const usual = cases.filter((one) => !isRepetition(one))
  assert(usual.length > 0, 'Every case is a repetition. Move the test to a .full.ts file instead')
  return isFullRun ? cases : usual
}
