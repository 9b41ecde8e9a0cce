/**
 * Run count and seed for property tests. The seed is random by default, and fast-check prints it with the
 * shrink path on failure. To replay a failure, or to run more cases:
 *
 *     HOLDFAST_SEED=-12345 HOLDFAST_PATH=17:2:0 npx vitest run test/codec/frame.property.ts -t 'test name'
 *     HOLDFAST_RUNS=100000 npx vitest run --project property
 */
interface PropertyParameters {
  readonly numRuns: number
  readonly seed?: number
  readonly path?: string
  readonly endOnFailure?: boolean
}

/** Returns fast-check parameters. HOLDFAST_RUNS overrides `numRuns`. */
export function propertyParameters(numRuns: number): PropertyParameters {
  const { HOLDFAST_RUNS, HOLDFAST_SEED, HOLDFAST_PATH, HOLDFAST_BUG } = process.env
  return {
    numRuns: HOLDFAST_RUNS ? Number(HOLDFAST_RUNS) : numRuns,
    // A planted bug only has to be found, not shrunk.
    ...(HOLDFAST_BUG && { endOnFailure: true }),
    ...(HOLDFAST_SEED && { seed: Number(HOLDFAST_SEED) }),
    ...(HOLDFAST_PATH && { path: HOLDFAST_PATH }),
  }
}
