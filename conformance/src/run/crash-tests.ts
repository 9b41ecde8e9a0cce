/** Exposes the crash tests to test runners such as `node:test` and Vitest. */
import { faultModes } from '../faults/index.ts'
import { formatTestFailure } from '../report/index.ts'
import { loadTargets, runJob } from './run.ts'

export interface CrashTest {
  /** The fault mode and storage kind, such as `kill log`. */
  readonly name: string
  /** The reason to skip the test, or `undefined` if it can run. */
  readonly skip: string | undefined
  /** Runs the test. On a violation, rejects with the failure report as the error message. */
  readonly run: () => Promise<void>
}

export interface CrashTestOptions {
  /** Names of the fault modes to run. Default: all. */
  readonly faultModes?: readonly string[] | undefined
  /** The time budget per test. Shrinking a failure takes up to 15 seconds more. Default: 5. */
  readonly seconds?: number | undefined
  /** The seed for generating histories, from 0 to 2^32 - 1. Default: 1. */
  readonly seed?: number | undefined
}

/**
 * Creates one test for each fault mode and each storage kind that the adapter supports.
 *
 * @param adapterUrl The URL of a module whose default export is the adapter. Child processes import it too.
 */
export async function crashTests(
  adapterUrl: URL | string,
  options: CrashTestOptions = {},
): Promise<CrashTest[]> {
  const { seconds = 5, seed = 1 } = options
  const chosen = faultModes.filter(({ name }) => options.faultModes?.includes(name) ?? true)
  const targets = await loadTargets([String(adapterUrl)])
  const jobs = targets.flatMap((target) => chosen.map((mode) => ({ ...target, mode })))
  const replayCommand = (token: string): string => `npx holdfast-conformance ${adapterUrl} --replay ${token}`
  return Promise.all(
    jobs.map(async (job) => ({
      name: `${job.mode.name} ${job.kind}`,
      skip: await job.mode.skipReason(job),
      async run() {
        const result = await runJob(job, { seed, replayCommand }, seconds)
        if (result.failure !== undefined) throw new Error(formatTestFailure(result))
      },
    })),
  )
}
