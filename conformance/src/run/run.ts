/** Runs fault modes, and turns their trials into results. */

import { mkdirSync, mkdtempSync } from 'node:fs'
import { resolve } from 'node:path'
import type { Violation } from '../core/oracle.ts'
import { reuseBug } from '../diagnosis/causes.ts'
import { remedies } from '../diagnosis/remedies.ts'
import type { Target, Trial } from '../faults/index.ts'
import { asTestOf, inFreshProcesses } from '../recording/storage-process.ts'
import { compareFindings, type Finding, type TestResult } from '../report/index.ts'
import { saveDisk, storeName } from '../trace/disk-image.ts'
import { bugOf, causeOf, entriesOf, findingId, mergeFailures, severityOf } from './findings.ts'
import type { KnownFindings } from './known-findings.ts'
import { formatContainerCommand, formatReplayCommand, type StoreOptions } from './options.ts'
import type { Job } from './plan.ts'
import { type Search, searchForViolations, shrinkTrial } from './search.ts'
import { formatToken } from './token.ts'

export interface JobOptions {
  readonly seed: number
  readonly effort: number
  readonly known: KnownFindings
  /** The directory in which to keep the files of each finding. */
  readonly keep?: string | undefined
  /** Whether to stop at the first finding that is not known. */
  readonly bail?: boolean | undefined
  /** Stops the search for violations. */
  readonly signal?: AbortSignal | undefined
  /** Returns the command-line options that select a target, for the commands in a report. */
  readonly optionsFor: (target: Target) => StoreOptions
  /** Receives a function that returns the result so far, with findings that are not shrunk yet. */
  readonly onProgress?: ((search: Search, resultSoFar: () => TestResult) => void) | undefined
  /** Receives each new finding as soon as it occurs. The result may merge it into another. */
  readonly onFinding?: ((finding: Finding) => void) | undefined
  /** Receives each warning as soon as it occurs, because it may say how to speed the run up. */
  readonly onWarning?: ((warning: string) => void) | undefined
}

export const runJob = (job: Job, options: JobOptions): Promise<TestResult> =>
  asTestOf(job, () => runTest(job, options))

async function runTest(job: Job, options: JobOptions): Promise<TestResult> {
  const { mode } = job
  const startedAt = performance.now()
  if (job.obstacle !== undefined) {
    const result = { ...toTestResult(job, []), recorder: undefined }
    if (job.isSkipped) return { ...result, outcome: 'skipped', reason: job.obstacle }
    const advice = job.needsStrace ? adviseStrace(job, options) : ''
    return { ...result, outcome: 'incomplete', reason: job.obstacle + advice }
  }
  const isNew = ({ violation, knownAs }: Trial): boolean => violation !== undefined && knownAs === undefined
  const reuseId = findingId(job, reuseBug)
  const reuseEntries = options.known[reuseId]?.causes.map((cause) => ({ id: reuseId, cause })) ?? []
  const mayBeKnownReuse = (trial: Trial): boolean =>
    trial.needsReuse
      ? !isNew(trial)
      : reuseEntries.length > 0 && trial.explainedBy?.includes(reuseBug) === true
  const announced = new Set<string | undefined>()
  const reportProgress = (search: Search): void =>
    options.onProgress?.(search, () =>
      summarize(job, { ...search, failures: mergeFailures(search.failures) }, options, startedAt),
    )
  const search = await searchForViolations(mode, job, {
    seed: options.seed,
    effort: options.effort,
    known: options.known,
    onProgress(search, trial) {
      reportProgress(search)
      if (trial.warning !== undefined && !announced.has(trial.warning)) options.onWarning?.(trial.warning)
      announced.add(trial.warning)
      if (!isNew(trial) || announced.has(bugOf(trial))) return
      announced.add(bugOf(trial))
      for (const finding of toFindings(job, trial, tokenOf(job, trial), { ...options, keep: undefined }))
        options.onFinding?.(finding)
    },
    stopsAfter: (trial) =>
      options.signal?.aborted === true || mayBeKnownReuse(trial) || (options.bail === true && isNew(trial)),
  })
  if (search.needsStrace && job.fallsBackToStrace) {
    const optionsFor = (target: Target) => ({ ...options.optionsFor(target), recorder: 'strace' as const })
    const underStrace = {
      recorder: 'strace',
      recorderReason: search.incomplete,
      fallsBackToStrace: false,
    } as const
    return await runTest({ ...job, ...underStrace }, { ...options, optionsFor })
  }
  const reuse = [...search.failures.values()].find(({ trial }) => mayBeKnownReuse(trial))?.trial
  if (reuse !== undefined) {
    // Start again, because the reuse may have spoiled any history so far.
    const fresh = await inFreshProcesses(() => runTest(job, options))
    // Even if the reuse was only suspected, its entry has been used, and must not look absent.
    const known = reuse.needsReuse ? reuse : { ...reuse, knownAs: reuseId, knownEntries: reuseEntries }
    const findings = [...fresh.findings, ...toFindings(job, known, tokenOf(job, known), options)]
    return { ...fresh, findings, outcome: fresh.outcome === 'passed' ? 'known' : fresh.outcome }
  }
  const failures = mergeFailures(search.failures)
  for (const [at, [bug, failure]] of [...failures].entries()) {
    reportProgress({ ...search, activity: `shrinking finding ${at + 1} of ${failures.size}` })
    const attempts = isNew(failure.trial) ? (mode.shrinkAttempts * options.effort) / failures.size : 0
    const trial = await shrinkTrial(failure.trial.mode ?? mode, job, failure.trial, attempts, options.known)
    failures.set(bug, { ...failure, trial })
  }
  return summarize(job, { ...search, failures }, options, startedAt)
}

const adviseStrace = (job: Job, options: JobOptions): string =>
  '. Record the store with strace, on Linux or in a Linux container:\n  ' +
  formatContainerCommand(options.optionsFor(job))

const tokenOf = ({ mode, kind }: Job, trial: Trial): string =>
  formatToken({ ...trial, mode: (trial.mode ?? mode).name, kind })

function summarize(job: Job, search: Search, options: JobOptions, startedAt: number): TestResult {
  const { counts, warnings, incomplete, needsStrace, failures } = search
  const findings = [...failures.values()].flatMap(({ trial, occurrences, severity, causes, entries }) => {
    const related = [...causes].filter((cause) => cause !== causeOf(trial)).sort()
    return toFindings(job, trial, tokenOf(job, trial), options).map((finding) => ({
      ...finding,
      occurrences,
      severity,
      related,
      entries: [...entries.values()],
    }))
  })
  const result = {
    ...toTestResult(job, findings.sort(compareFindings), startedAt),
    counts,
    warnings,
    reason: needsStrace ? incomplete + adviseStrace(job, options) : incomplete,
  }
  return incomplete === undefined || result.outcome === 'failed'
    ? result
    : { ...result, outcome: 'incomplete' }
}

/** Returns the finding of a trial, if it failed, and keeps its files if that was requested. */
export function toFindings(target: Target, trial: Trial, token: string, options: JobOptions): Finding[] {
  const { violation, trace, timeline, disk, culprit, frames, isStrictPosix = false } = trial
  if (violation === undefined) return []
  const id = trial.knownAs ?? findingId(target, bugOf(trial) as string)
  const finding: Finding = {
    id,
    cause: causeOf(trial) as string,
    remedy: trial.remedy && remedies[trial.remedy],
    remark: trial.remark,
    call: culprit && frames?.length ? { text: culprit.mark.text, frames } : undefined,
    severity: severityOf(trial),
    fileSystems: isStrictPosix ? ['posix'] : ['posix', 'ext4'],
    related: [],
    entries: entriesOf(trial, target),
    occurrences: 1,
    violation: {
      rule: violation.rule,
      text: violation.text,
      excess: violation.excess,
      stack: violation.stack,
      failure: failureOf(violation),
    },
    trace,
    timeline,
    known: trial.knownAs && options.known[trial.knownAs]?.note,
    replay: formatReplayCommand(options.optionsFor(target), token),
  }
  if (options.keep === undefined || disk === undefined) return [finding]
  mkdirSync(options.keep, { recursive: true })
  const root = mkdtempSync(resolve(options.keep, `${id}-`))
  if (trial.keep === undefined) saveDisk(disk, root)
  else trial.keep(root)
  return [{ ...finding, directory: resolve(root, storeName) }]
}

export function toTestResult(
  { mode, storage, kind, recorder, recorderReason }: Job,
  findings: readonly Finding[],
  startedAt: number = performance.now(),
): TestResult {
  const outcome = findings.some(({ known }) => known === undefined)
    ? 'failed'
    : findings.length > 0
      ? 'known'
      : 'passed'
  return {
    id: `${mode.name} ${kind}`,
    storage,
    kind,
    recorder: mode.needsRecorder && recorder ? { name: recorder, reason: recorderReason } : undefined,
    outcome,
    findings,
    counts: {},
    warnings: [],
    seconds: (performance.now() - startedAt) / 1000,
  }
}

function failureOf({ isHang, source, hasExited, checkerStatus }: Violation): Finding['violation']['failure'] {
  if (isHang) return 'hang'
  if (source === 'open' || source === 'read') return source
  if (hasExited) return 'exit'
  if (source === 'call') return source
  return checkerStatus === undefined ? undefined : 'check'
}
