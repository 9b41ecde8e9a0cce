/** Runs the tests of a command, several at a time. */
import { availableParallelism } from 'node:os'
import { Progress, type TestResult } from '../report/index.ts'
import { type Job, type JobOptions, toTestResult } from './run.ts'

export interface Test {
  /** The ID of its result. */
  readonly id: string
  readonly job: Job
  run(options: JobOptions): Promise<TestResult>
}

/** One more than the cores, because some tests share the main thread or wait for other processes. */
const concurrency = availableParallelism() + 1

/** Returns the result of a test that did not run, or not to its end. */
export const cancelled = ({ id, job }: Test, reason: string): TestResult => ({
  ...toTestResult(id, job, []),
  outcome: 'cancelled',
  reason,
})

/** Returns the results in the order of `tests`. With `bail`, the first failure cancels all other tests. */
export async function runTests(tests: readonly Test[], options: JobOptions): Promise<TestResult[]> {
  const results = tests.map((test) => cancelled(test, '--bail stopped the run at its first finding'))
  const progress = new Progress(process.stderr, tests.length)
  const controller = new AbortController()
  const { signal } = controller
  const queue = tests.entries()
  const work = async (): Promise<void> => {
    for (const [at, test] of queue) {
      if (signal.aborted) return
      progress.update(test)
      const result = await test.run({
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
