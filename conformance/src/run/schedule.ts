/** Runs the tests of a command, several at a time. */
import { availableParallelism } from 'node:os'
import { Progress, type TestResult } from '../report/index.ts'
import type { Job } from './plan.ts'
import { type JobOptions, runJob, toTestResult } from './run.ts'

/** One more than the cores, because some tests share the main thread or wait for other processes. */
const concurrency = availableParallelism() + 1

/** Returns the result of a test that did not run, or not to its end. */
export const cancelled = (job: Job, reason: string): TestResult => ({
  ...toTestResult(job, []),
  outcome: 'cancelled',
  reason,
})

/** Returns the results in the order of `jobs`. With `bail`, the first failure cancels all other tests. */
export async function runTests(jobs: readonly Job[], options: JobOptions): Promise<TestResult[]> {
  const results = jobs.map((job) => cancelled(job, '--bail stopped the run at its first finding'))
  const progress = new Progress(process.stderr, jobs.length)
  const controller = new AbortController()
  const { signal } = controller
  const queue = jobs.entries()
  const work = async (): Promise<void> => {
    for (const [at, job] of queue) {
      if (signal.aborted) return
      const test = results[at] as TestResult
      progress.update(test)
      const result = await runJob(job, {
        ...options,
        signal,
        onProgress: ({ counts, failures }) => progress.update(test, counts, failures.size),
      })
      progress.finish(test, result)
      // A test that was interrupted has not passed, whatever it has checked so far.
      if (!signal.aborted || result.outcome === 'failed') results[at] = result
      if (options.bail && result.outcome === 'failed') controller.abort()
    }
  }
  try {
    await Promise.all(Array.from({ length: concurrency }, work))
  } finally {
    progress.stop()
  }
  return results
}
