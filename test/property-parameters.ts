/**
 * Run count and seed for generated tests. The seed is fixed by default, and `npm run test:random` draws
 * others. On failure, fast-check prints the seed and the shrink path. To replay it, or to run more cases:
 *
 *     HOLDFAST_SEED=-12345 HOLDFAST_PATH=17:2:0 npx vitest run test/codec/frame.property.ts -t 'test name'
 *     HOLDFAST_RUNS=100000 npx vitest run --project property
 */
import fc from 'fast-check'
import { expect } from 'vitest'

interface PropertyParameters {
  readonly numRuns: number
  readonly seed: number
  readonly path?: string
  readonly endOnFailure?: boolean
  readonly interruptAfterTimeLimit?: number
  readonly markInterruptAsFailure?: boolean
}

/** The seed of every generated test. */
export const testSeed = Number(process.env['HOLDFAST_SEED'] || 20)

/** Shorter than the timeout of a model test, so that slow shrinking reports its counterexample and not a timeout. */
const timeLimit = { interruptAfterTimeLimit: 15 * 60_000, markInterruptAsFailure: true }

/** Returns fast-check parameters. HOLDFAST_RUNS overrides `numRuns`. */
export function propertyParameters(numRuns: number): PropertyParameters {
  const { HOLDFAST_RUNS, HOLDFAST_PATH, HOLDFAST_BUG } = process.env
  return {
    ...(HOLDFAST_RUNS ? { numRuns: Number(HOLDFAST_RUNS) } : { numRuns, ...timeLimit }),
    // A planted bug only has to be found, not shrunk.
    ...(HOLDFAST_BUG && { endOnFailure: true }),
    seed: testSeed,
    ...(HOLDFAST_PATH && { path: HOLDFAST_PATH }),
  }
}

/** Generous, because it only ends the search for a state that no history reaches. */
const maxExtraRounds = 30

/**
 * Asserts `property`, and that its histories reach rare states. While `unreached()` names any, the property
 * runs again on the following seeds, so that an unlucky seed cannot fail the test.
 */
export async function assertReaching<T>(
  property: fc.IAsyncProperty<T>,
  parameters: PropertyParameters & { readonly examples?: T[] },
  unreached: () => readonly string[],
): Promise<void> {
  await fc.assert(property, parameters)
  // A path replays a single history.
  if (parameters.path !== undefined) return
  for (let round = 1; round <= maxExtraRounds && unreached().length > 0; round++)
    await fc.assert(property, { ...parameters, seed: parameters.seed + round })
  expect(unreached(), 'states that no history reached').toEqual([])
}
