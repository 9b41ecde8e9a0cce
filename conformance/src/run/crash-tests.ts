/** Exposes the crash tests to test runners such as `node:test` and Vitest. */
import { printError, rethrowEscaped } from '../core/terminal.ts'
import type { Finding, TestResult } from '../report/index.ts'
import { emptyKnownFile, readKnownFile } from './known-findings.ts'
import { CommandLineError, parseFileSystem, parsePositive, parseRecorder, parseSeed } from './options.ts'

/** One crash test, for a test runner to run. */
export interface CrashTest {
  /** The fault mode and storage kind, such as `power-loss log`. */
  readonly name: string
  /** Runs the test. Rejects with a report if it has a new finding or could not do all of its work. */
  readonly run: () => Promise<void>
}

/** The options of `listCrashTests`. */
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
  /**
   * The path or URL of a baseline that `holdfast-conformance --known FILE --update-known` has written. The
   * tests tolerate its causes, and its settings replace the defaults of the other options. Default: none.
   */
  readonly known?: string | URL | undefined
  /** The seed for generating histories, from 0 to 2^32 - 1. Default: 1. */
  readonly seed?: number | undefined
}

/**
 * Lists one test for each fault mode and each storage kind that the adapter supports. No fault is injected until
 * you call `run` on each. They cannot all pass unless durability was tested.
 *
 * @param adapterUrl The URL of a module whose default export is the adapter. Child processes import it too.
 * @throws If an option or fault mode is unknown, or the adapter or the file of known findings is invalid.
 */
export async function listCrashTests(
  adapterUrl: URL | string,
  options: CrashTestOptions = {},
): Promise<CrashTest[]> {
  const tests = await planTests(adapterUrl, options).catch(rethrowEscaped)
  return tests.map(({ name, run }) => ({ name, run: () => run().catch(rethrowEscaped) }))
}

async function planTests(adapterUrl: URL | string, options: CrashTestOptions): Promise<CrashTest[]> {
  const { known: path, ...given } = options
  if (path !== undefined && typeof path !== 'string' && !(path instanceof URL))
    throw new CommandLineError(
      'Invalid option known: expected the path or URL of a file that --update-known has written',
    )
  const { settings, known } = path === undefined ? emptyKnownFile : readKnownFile(path)
  const {
    effort = settings.effort ?? 1,
    seed = settings.seed ?? 1,
    fileSystem = settings.filesystem,
    recorder = settings.recorder,
    faultModes,
    ...unknown
  } = given
  for (const name of Object.keys(unknown))
    throw new CommandLineError(
      `Unknown option "${name}": expected faultModes, fileSystem, recorder, effort, seed or known`,
    )
  parsePositive('effort', String(effort))
  parseSeed('seed', String(seed))
  parseFileSystem('fileSystem', fileSystem)
  parseRecorder('recorder', recorder)
  // Load the runner late, because every child process imports this module through its adapter.
  const { formatAnnouncement, formatProblems, formatWarning } = await import('../report/index.ts')
  const { checkAdapter, noFaultsMode } = await import('./check-adapter.ts')
  const { describeShortRun, describeUnrecordedModes, loadTargets, planJobs } = await import('./plan.ts')
  const { runJob, toTestResult } = await import('./run.ts')
  const { describeUnreached } = await import('./unreached.ts')
  const { explainNewCauses, noteAbsent } = await import('./update-known.ts')
  const adapter = await checkAdapter(String(adapterUrl))
  const targets = await loadTargets([String(adapterUrl)], { fileSystem, recorder })
  const selection = { fault: faultModes, recordedFaults: settings.faults }
  const jobs = await planJobs(targets, selection)
  const optionsFor = () => ({ adapter: String(adapterUrl), filesystem: fileSystem, recorder })
  const jobOptions = { seed, effort, known, optionsFor }
  const faultFreeResults = await Promise.all(
    targets.map((target) => runJob({ ...target, mode: noFaultsMode }, jobOptions)),
  )
  const warnings = [
    ...(await describeUnrecordedModes(targets, selection)),
    ...(effort < 1 ? [describeShortRun(effort)] : []),
  ]
  for (const warning of warnings) printError(`Warning: ${warning}`)
  const runnable = jobs.filter(({ isSkipped }) => !isSkipped)
  const passed = new Map<object, TestResult>()
  return runnable.map((job) => ({
    name: `${job.mode.name} ${job.kind}`,
    async run() {
      const failed = faultFreeResults.find(
        ({ kind, outcome }) => kind === job.kind && (outcome === 'failed' || outcome === 'incomplete'),
      )
      // The runner's timeout may end the test before it can throw.
      const onFinding = (finding: Finding) => printError(formatAnnouncement(toTestResult(job, []), finding))
      const onWarning = (warning: string) => printError(formatWarning(toTestResult(job, []), warning))
      const result = failed ?? (await runJob(job, { ...jobOptions, onFinding, onWarning }))
      if (result.outcome !== 'passed' && result.outcome !== 'known')
        throw new Error(
          [formatProblems(result), ...explainNewCauses(known, [result]), `Seed ${seed}.`].join('\n\n'),
        )
      passed.set(job, result)
      // Only all tests together can tell what the run has not reached.
      if (passed.size < runnable.length) return
      const results = [...faultFreeResults, ...passed.values()]
      for (const note of [...describeUnreached(adapter, results), ...noteAbsent(known, results)])
        printError(`Note: ${note}`)
    },
  }))
}
