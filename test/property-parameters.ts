/**
 * Run count and seed for generated tests. The seed is fixed by default, and `npm run test:random` draws
 * others. On failure, fast-check prints the seed and the shrink path. To replay it, or to run more cases:
 *
 *     HOLDFAST_SEED=-12345 HOLDFAST_PATH=17:2:0 npx vitest run test/codec/frame.property.ts -t 'test name'
 *     HOLDFAST_RUNS=100000 npx vitest run --project property
 */
interface PropertyParameters {
  readonly numRuns: number
  readonly seed: number
  readonly path?: string
  readonly endOnFailure?: boolean
}

/** The seed of every generated test. */
export const testSeed = Number(process.env['HOLDFAST_SEED'] || 20)

/** Returns fast-check parameters. HOLDFAST_RUNS overrides `numRuns`. */
export function propertyParameters(numRuns: number): PropertyParameters {
  const { HOLDFAST_RUNS, HOLDFAST_PATH, HOLDFAST_BUG } = process.env
  return {
    numRuns: HOLDFAST_RUNS ? Number(HOLDFAST_RUNS) : numRuns,
    // A planted bug only has to be found, not shrunk.
    ...(HOLDFAST_BUG && { endOnFailure: true }),
    seed: testSeed,
    ...(HOLDFAST_PATH && { path: HOLDFAST_PATH }),
  }
}
