/**
 * Run count and seed for generated tests. The seed is fixed by default, and `npm run test:random` draws
 * others. On failure, fast-check prints the seed and the shrink path. To replay it, or to run more cases:
 *
 *     HOLDFAST_SEED=-12345 HOLDFAST_PATH=17:2:0 npx vitest run test/base/codec/frame.property.ts -t 'test name'
 *     HOLDFAST_EFFORT=100 npx vitest run test/base/codec
 */
import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { expect } from 'vitest'

type PropertyParameters<T> = fc.Parameters<T> & { readonly numRuns: number; readonly seed: number }

const { HOLDFAST_SEED, HOLDFAST_EFFORT, HOLDFAST_PATH, HOLDFAST_BUG } = process.env

/** A test may fake the global one. */
const realSetImmediate = setImmediate

/** The seed of every generated test. */
export const testSeed = Number(HOLDFAST_SEED || 20)
assert(Number.isSafeInteger(testSeed), `Invalid HOLDFAST_SEED "${HOLDFAST_SEED}": expected an integer`)

/** Multiplies the work of every generated test. */
export const effort = Number(HOLDFAST_EFFORT || 1)
assert(effort > 0, `Invalid HOLDFAST_EFFORT "${HOLDFAST_EFFORT}": expected a positive number`)

/** Returns fast-check parameters that run the `examples`, and then `runs` times HOLDFAST_EFFORT generated cases. */
export function propertyParameters<T>(runs: number, examples: NoInfer<T>[] = []): PropertyParameters<T> {
  return {
    // fast-check counts the examples as runs.
    numRuns: examples.length + Math.ceil(runs * effort),
    examples,
    seed: testSeed,
    plugins: [
      // Shorter than the timeout of a test, so that slow shrinking reports its counterexample and not a timeout.
      fc.interruptAfterTimeLimit(240_000 * Math.max(1, effort), { failOnInterrupt: true }),
      // A simulated disk stays in memory while it has calls pending, and those need turns of the event loop.
      fc.afterEach(() => new Promise((resolve) => realSetImmediate(resolve))),
    ],
    // A planted bug only has to be found, unless this is a longer search for a history to keep.
    ...(HOLDFAST_BUG && !HOLDFAST_EFFORT && { endOnFailure: true }),
    ...(HOLDFAST_PATH && { path: HOLDFAST_PATH }),
  }
}

/** Generous, because it only ends the search for a state that no history reaches. */
const maxExtraRounds = 100

/**
 * Asserts `property`, and that its histories reach rare states. While `unreached()` names any, the property
 * runs again on the following seeds, so that an unlucky seed cannot fail the test.
 */
export async function assertReaching<T>(
  property: fc.Property<T>,
  parameters: PropertyParameters<T>,
  unreached: () => readonly string[],
): Promise<void> {
  await fc.assert(property, parameters)
  // A path replays a single history.
  if (parameters.path !== undefined) return
  const generated = { examples: [], numRuns: parameters.numRuns - (parameters.examples?.length ?? 0) }
  for (let round = 1; round <= maxExtraRounds && unreached().length > 0; round++)
    await fc.assert(property, { ...parameters, ...generated, seed: parameters.seed + round })
  expect(unreached(), 'states that no history reached').toEqual([])
}
