/** The crash tests as tests of any runner. */
import { endings } from '../faults/index.ts'
import { tellFailure } from '../report/index.ts'
import { rowOf, targetsOf } from './run.ts'

export interface CrashTest {
  /** The ending, and the kind of storage: `kill log`. */
  readonly name: string
  /** Why it cannot be tried here. */
  readonly skip: string | undefined
  /** Rejects when something is lost; the message is the report. */
  readonly run: () => Promise<void>
}

export interface CrashTestOptions {
  /** Names of endings. Default: all. */
  readonly endings?: readonly string[] | undefined
  /** For each test. Default 5. What is found takes up to 15 more, to make it short. */
  readonly seconds?: number | undefined
  /** Which histories to begin with, from 0 to 2^32 - 1. Default 1: the same ones in each run. */
  readonly seed?: number | undefined
}

/**
 * A test for each way to end a storage. `adapterUrl`: of a module that exports its adapter by default. Processes that are killed load it too.
 */
export async function crashTests(
  adapterUrl: URL | string,
  options: CrashTestOptions = {},
): Promise<CrashTest[]> {
  const { seconds = 5, seed = 1 } = options
  const chosen = endings.filter(({ name }) => options.endings?.includes(name) ?? true)
  const targets = await targetsOf([String(adapterUrl)])
  const jobs = targets.flatMap((target) => chosen.map((ending) => ({ ...target, ending })))
  const replayCommand = (token: string): string => `npx holdfast-conformance ${adapterUrl} --replay ${token}`
  return Promise.all(
    jobs.map(async (job) => ({
      name: `${job.ending.name} ${job.kind}`,
      skip: await job.ending.whyNot(job),
      async run() {
        const row = await rowOf(job, { seed, replayCommand }, seconds)
        if (row.failure !== undefined) throw new Error(tellFailure(row))
      },
    })),
  )
}
