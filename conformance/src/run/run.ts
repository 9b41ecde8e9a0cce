/** Runs the fault modes and named cases against each target, dividing the time budget among the modes. */
import { type Case, cases, supportsCases } from '../cases/index.ts'
import { loadAdapter } from '../core/adapter.ts'
import type { FaultMode, Target, Trial } from '../faults/index.ts'
import type { TestResult } from '../report/index.ts'
import { searchForViolation } from './search.ts'
import { formatToken } from './token.ts'

interface JobOptions {
  /** An integer from 0 to 2^32 - 1. The same seed generates the same histories. */
  readonly seed: number
  /** Builds the shell command that replays a token. */
  readonly replayCommand: (token: string) => string
  /** Called with the test ID as soon as a violation is found, before shrinking. */
  readonly onViolation?: ((id: string) => void) | undefined
}

interface SuiteOptions extends JobOptions {
  /** The total time budget, excluding shrinking. */
  readonly seconds: number
  /** Called as each test finishes. */
  readonly onResult: (result: TestResult) => void
}

/** A fault mode paired with a target. */
interface Job extends Target {
  readonly mode: FaultMode
}

/** Jobs overlap because they spend much of their time waiting for I/O and process startup. */
const concurrency = 2
const shrinkSeconds = 15

/** Lists a target for each adapter and storage kind, optionally restricted to `kinds`. */
export async function loadTargets(
  adapterUrls: readonly string[],
  kinds?: readonly string[],
): Promise<Target[]> {
  const adapters = await Promise.all(adapterUrls.map(loadAdapter))
  return adapters
    .flatMap(({ subjects }, at) =>
      Object.keys(subjects).map((kind) => ({ kind, adapterUrl: adapterUrls[at] }) as Target),
    )
    .filter(({ kind }) => kinds?.includes(kind) ?? true)
}

export async function runFaultModes(
  targets: readonly Target[],
  faultModes: readonly FaultMode[],
  options: SuiteOptions,
): Promise<void> {
  // Order by mode, so that the most effective mode runs on every target first.
  const jobs = faultModes.flatMap((mode) => targets.map((target): Job => ({ ...target, mode })))
  const endsAt = performance.now() + options.seconds * 1000
  const work = async (): Promise<void> => {
    for (let job = jobs.shift(); job !== undefined; job = jobs.shift()) {
      // Divide the remaining time by weight, so that later jobs inherit any unused time.
      const remainingSeconds = (endsAt - performance.now()) / 1000
      const share = concurrency * (job.mode.weight ?? 1)
      const total = jobs.reduce((sum, { mode }) => sum + (mode.weight ?? 1), share)
      options.onResult(await runJob(job, options, Math.max(1, (remainingSeconds * share) / total)))
    }
  }
  await Promise.all(Array.from({ length: concurrency }, work))
}

/** Runs the named cases against targets that implement Holdfast's own store interfaces. */
export async function runCases(
  targets: readonly Target[],
  { replayCommand, onResult }: SuiteOptions,
): Promise<void> {
  for (const target of targets)
    if (await supportsCases(target.adapterUrl))
      for (const testCase of cases.filter(({ kind }) => kind === target.kind))
        onResult(await runCase(testCase, target, replayCommand))
}

export async function runCase(
  testCase: Case,
  target: Target,
  replayCommand: JobOptions['replayCommand'],
): Promise<TestResult> {
  const startedAt = performance.now()
  const trial = await testCase.run(target.adapterUrl)
  return await toTestResult(testCase.id, target, {
    trial,
    startedAt,
    replay: replayCommand(testCase.id),
    rule: testCase.rule,
  })
}

export async function runJob(
  job: Job,
  { seed, replayCommand, onViolation }: JobOptions,
  seconds: number,
): Promise<TestResult> {
  const { mode, kind } = job
  const id = `${mode.name} ${kind}`
  const startedAt = performance.now()
  const searchOptions = { seed, seconds, shrinkSeconds, onViolation: () => onViolation?.(id) }
  const { counts, skipReason, failing } = await searchForViolation(mode, job, searchOptions)
  const replay = replayCommand(
    failing === undefined ? '' : formatToken({ ...failing, mode: mode.name, kind }),
  )
  const result = await toTestResult(id, job, { trial: failing, startedAt, replay })
  return skipReason === undefined
    ? { ...result, counts }
    : { ...result, counts, outcome: 'skipped', reason: skipReason }
}

interface TrialReport {
  readonly trial: Trial | undefined
  readonly replay: string
  readonly rule?: string
  readonly startedAt?: number
}

export async function toTestResult(
  id: string,
  { adapterUrl }: Target,
  report: TrialReport,
): Promise<TestResult> {
  const { trial, startedAt = performance.now(), ...rest } = report
  const { name: storage } = await loadAdapter(adapterUrl)
  const result = { id, storage, counts: {}, seconds: (performance.now() - startedAt) / 1000 }
  return trial?.violation === undefined
    ? { ...result, outcome: 'passed' }
    : { ...result, outcome: 'failed', failure: { violation: trial.violation, trace: trial.trace, ...rest } }
}
