/** Runs the tests of a command, several at a time. */
import { getMaxJobs } from '../core/parallel.ts'
import { formatAnnouncement, formatWarning, Progress, type TestResult } from '../report/index.ts'
import type { Job } from './plan.ts'
import { type JobOptions, runJob, toTestResult } from './run.ts'
import { planChecks } from './search.ts'

export class Schedule {
  readonly #options: JobOptions
  /** For each job that has started, a function that returns its result as it stands. */
  readonly #results = new Map<Job, () => TestResult>()
  #progress: Progress | undefined
  /** Why tests did not run, or not to their end. */
  #reason: string | undefined
  readonly #controller = new AbortController()

  constructor(options: JobOptions) {
    this.#options = options
  }

  /** May be called at any time. A test that was cut short has not passed, whatever it has checked so far. */
  resultOf(job: Job): TestResult {
    return this.#results.get(job)?.() ?? this.#cutShort(toTestResult(job, []))
  }

  /** Cancels the tests that have not finished. */
  cancel(reason: string): void {
    this.#reason = reason
    this.#controller.abort()
    this.#progress?.stop()
  }

  async run(jobs: readonly Job[]): Promise<void> {
    const tests = jobs.filter(({ isSkipped }) => !isSkipped)
    const plan = new Map(tests.map((job) => [job, planChecks(job.mode, this.#options.effort)]))
    const progress = new Progress(process.stderr, plan)
    this.#progress = progress
    const queue = jobs.values()
    const work = async (): Promise<void> => {
      for (const job of queue) if (!this.#controller.signal.aborted) await this.#runJob(job, progress)
    }
    try {
      await Promise.all(Array.from({ length: Math.min(getMaxJobs(), jobs.length) }, work))
    } finally {
      progress.stop()
    }
  }

  async #runJob(job: Job, progress: Progress): Promise<void> {
    const { signal } = this.#controller
    const test = toTestResult(job, [])
    progress.update(job, { id: test.id })
    const finished = await runJob(job, {
      ...this.#options,
      signal,
      onFinding: (finding) => progress.announce(formatAnnouncement(test, finding)),
      onWarning: (warning) => progress.announce(formatWarning(test, warning)),
      onProgress: ({ counts, plannedChecks, activity }, resultSoFar) => {
        progress.update(job, { checks: counts[job.mode.plan.counter] ?? 0, plannedChecks, activity })
        this.#results.set(job, () => this.#cutShort(resultSoFar()))
      },
    })
    const result = signal.aborted ? this.#cutShort(finished) : finished
    this.#results.set(job, () => result)
    progress.finish(job)
    if (this.#options.bail && result.outcome === 'failed')
      this.cancel('--bail stopped the run at its first finding')
  }

  #cutShort(result: TestResult): TestResult {
    return { ...result, outcome: result.outcome === 'failed' ? 'failed' : 'cancelled', reason: this.#reason }
  }
}
