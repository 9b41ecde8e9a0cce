/** Exposes the crash tests to test runners such as `node:test` and Vitest. */
import type { Finding } from '../report/index.ts'
import { checkKnownFindings } from './known-findings.ts'
import { CommandLineError, parseFileSystem, parsePositive, parseRecorder } from './options.ts'

export interface CrashTest {
  /** The fault mode and storage kind, such as `power-loss log`. */
  readonly name: string
  /** Runs the test. Rejects with a report if it has a new finding or could not do all of its work. */
  readonly run: () => Promise<void>
}

export interface CrashTestOptions {
  /** Names of the fault modes to run. Default: those that apply to the store. */
  readonly faultModes?: readonly string[] | undefined
  /** A positive factor for the amount of work. Default: 1. */
  readonly effort?: number | undefined
  /** The model of what a power failure can leave. Default: `posix`. */
  readonly fileSystem?: 'posix' | 'ext4' | undefined
  /**
   * What records the store's calls. `node` intercepts `node:fs`, on every platform. `strace` needs Linux, and also
   * sees native addons, worker threads and other processes. Default: `node`, unless the store uses one of those.
   */
  readonly recorder?: 'node' | 'strace' | undefined
  /** Findings to tolerate: a note for each finding ID or `/pattern/`. Default: none. */
  readonly known?: Readonly<Record<string, string>> | undefined
  /** The seed for generating histories, from 0 to 2^32 - 1. Default: 1. */
  readonly seed?: number | undefined
}

/**
 * Lists one test for each fault mode and each storage kind that the adapter supports. No fault is injected until
 * you call `run` on each. They cannot all pass unless durability was tested.
 *
 * @param adapterUrl The URL of a module whose default export is the adapter. Child processes import it too.
 * @throws If an option or fault mode is unknown, or the adapter is invalid.
 */
export async function listCrashTests(
  adapterUrl: URL | string,
  options: CrashTestOptions = {},
): Promise<CrashTest[]> {
  const { effort = 1, seed = 1, known = {}, faultModes: names, fileSystem, recorder, ...unknown } = options
  for (const name of Object.keys(unknown))
    throw new CommandLineError(
      `Unknown option "${name}": expected faultModes, fileSystem, recorder, effort, seed or known`,
    )
  checkKnownFindings(known)
  parsePositive('effort', String(effort))
  parseFileSystem('fileSystem', fileSystem)
  parseRecorder('recorder', recorder)
  // Load the runner late, because every child process imports this module through its adapter.
  const { formatAnnouncement, formatProblems, formatWarning } = await import('../report/index.ts')
  const { checkAdapter, noFaultsMode } = await import('./check-adapter.ts')
  const { describeShortRun, loadTargets, planJobs } = await import('./plan.ts')
  const { runJob, toTestResult } = await import('./run.ts')
  await checkAdapter(String(adapterUrl))
  const targets = await loadTargets([String(adapterUrl)], { fileSystem, recorder })
  const jobs = await planJobs(targets, { fault: names })
  const optionsFor = () => ({ adapter: String(adapterUrl), filesystem: fileSystem, recorder })
  const jobOptions = { seed, effort, known, optionsFor }
  const baselines = await Promise.all(
    targets.map((target) => runJob({ ...target, mode: noFaultsMode }, jobOptions)),
  )
  if (effort < 1) process.stderr.write(`Warning: ${describeShortRun(effort)}\n`)
  return jobs
    .filter(({ isSkipped }) => !isSkipped)
    .map((job) => ({
      name: `${job.mode.name} ${job.kind}`,
      async run() {
        const failed = baselines.find(
          ({ kind, outcome }) => kind === job.kind && (outcome === 'failed' || outcome === 'incomplete'),
        )
        // The runner's timeout may end the test before it can throw.
        const onFinding = (finding: Finding) =>
          process.stderr.write(formatAnnouncement(toTestResult(job, []), finding))
        const onWarning = (warning: string) =>
          process.stderr.write(formatWarning(toTestResult(job, []), warning))
        const result = failed ?? (await runJob(job, { ...jobOptions, onFinding, onWarning }))
        if (result.outcome !== 'passed' && result.outcome !== 'known') throw new Error(formatProblems(result))
      },
    }))
}
