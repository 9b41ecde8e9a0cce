/** Decides which fault modes run on which stores. */
import { type Kind, loadAdapter } from '../core/adapter.ts'
import { inProcessMode } from '../faults/in-process.ts'
import { type FaultMode, faultModes, type Target } from '../faults/index.ts'
import { powerLossMode } from '../faults/power-loss.ts'
import { chooseRecorder, type RecorderChoice } from '../recording/choose-recorder.ts'
import { CommandLineError } from './options.ts'

export interface NamedTarget extends Target {
  readonly storage: string
}

export interface Job extends NamedTarget {
  readonly mode: FaultMode
  /** Why the job cannot run, which makes its test incomplete. */
  readonly obstacle?: string | undefined
  /** Whether strace would remove the obstacle. */
  readonly needsStrace?: boolean
  /** Whether the job only explains a gap in the table, so that its obstacle does not count against the run. */
  readonly isSkipped?: boolean
  /** Why the job has its recorder, unless that is the default or the user's choice. */
  readonly recorderReason?: string | undefined
}

interface Selection {
  /** The modes to run. Default: `recordedFaults`. */
  readonly fault?: readonly string[] | undefined
  /** The modes that the file of `--known` lists. Default: those that apply. */
  readonly recordedFaults?: readonly string[] | undefined
  readonly skip?: readonly string[] | undefined
  /** Whether this is the run without an adapter, which does not require strace. */
  readonly isBuiltIn?: boolean
}

/** Lists a target for each adapter and storage kind. */
export async function loadTargets(
  adapterUrls: readonly string[],
  options: Pick<Target, 'fileSystem' | 'recorder'>,
): Promise<NamedTarget[]> {
  const targets: NamedTarget[] = []
  for (const adapterUrl of adapterUrls) {
    const { name: storage, subjects } = await loadAdapter(adapterUrl)
    for (const kind of Object.keys(subjects) as Kind[])
      targets.push({ kind, adapterUrl, storage, ...options })
  }
  return targets
}

/**
 * @throws {CommandLineError} If there is no such mode.
 * @public For knip, which does not see that tests import the built file.
 */
export function findFaultMode(name: string): FaultMode {
  const found = faultModes.find((mode) => mode.name === name)
  if (found !== undefined) return found
  throw new CommandLineError(
    `Unknown fault mode "${name}": expected one of ${faultModes.map((mode) => mode.name).join(', ')}`,
  )
}

/** Orders the jobs by mode, most effective first. A plan that never cuts the power cannot pass. */
export async function planJobs(targets: readonly NamedTarget[], selection: Selection): Promise<Job[]> {
  const named = (selection.fault ?? selection.recordedFaults)?.map(findFaultMode)
  const skipped = selection.skip?.map(findFaultMode) ?? []
  const choices = new Map<string, RecorderChoice>()

  async function createJob(mode: FaultMode, target: NamedTarget): Promise<Job> {
    const skipReason = await mode.skipReason(target)
    if (skipReason !== undefined || !mode.needsRecorder) return { ...target, mode, obstacle: skipReason }
    const choice = choices.get(target.adapterUrl) ?? (await chooseRecorder(target))
    choices.set(target.adapterUrl, choice)
    return { ...target, mode, ...choice, needsStrace: choice.obstacle !== undefined }
  }

  async function runsByDefault(job: Job): Promise<boolean> {
    if (job.obstacle !== undefined) return job.needsStrace === true && !selection.isBuiltIn
    // `power-loss` covers all that `in-process` does. The built-in run needs it in place of a `no-faults` test.
    if (job.mode !== inProcessMode || selection.isBuiltIn) return true
    return (await createJob(powerLossMode, job)).obstacle !== undefined
  }

  async function isSkipped(job: Job, row: readonly Job[]): Promise<boolean> {
    if (named === undefined) return !(await runsByDefault(job))
    // A mode is recorded even if it applies to only some of the store's kinds.
    const applies = ({ obstacle, needsStrace }: Job) => obstacle === undefined || needsStrace
    return selection.fault === undefined && !applies(job) && row.some(applies)
  }

  const jobs: Job[] = []
  for (const mode of (named ?? faultModes).filter((mode) => !skipped.includes(mode))) {
    const row: Job[] = []
    for (const target of targets) row.push(await createJob(mode, target))
    for (const [at, job] of row.entries()) row[at] = { ...job, isSkipped: await isSkipped(job, row) }
    if (row.some(({ isSkipped }) => !isSkipped)) jobs.push(...row)
  }
  if (jobs.some(({ mode }) => mode.cutsPower)) return jobs
  for (const target of targets) {
    const reason = (await powerLossMode.skipReason(target)) ?? 'this mode was left out'
    jobs.push({ ...target, mode: powerLossMode, obstacle: `durability was not tested, because ${reason}` })
  }
  return jobs
}

/**
 * Names the modes that would run, if the file of `--known` did not list others. An adapter may have changed
 * since.
 */
export async function describeUnrecordedModes(
  targets: readonly Target[],
  { fault, recordedFaults, skip = [] }: Selection,
): Promise<string[]> {
  if (fault !== undefined || recordedFaults === undefined) return []
  const warnings: string[] = []
  for (const mode of faultModes) {
    if (mode === inProcessMode || [...recordedFaults, ...skip].includes(mode.name)) continue
    const skipReasons = await Promise.all(targets.map((target) => mode.skipReason(target)))
    if (skipReasons.includes(undefined))
      warnings.push(
        `${mode.name} did not run, because the file of known findings does not list it in "faults"`,
      )
  }
  return warnings
}

/** Says what the fault modes leave out at an effort below 1. */
export function describeShortRun(effort: number, advice = 'pass --effort 1'): string {
  const omitted = [
    ...(effort < 0.5 ? ['the long history that reaches compaction'] : []),
    ...(effort <= 4 / 6 ? ['batches of thousands'] : []),
    ...(effort <= 5 / 6 ? ['values of megabytes'] : []),
    'I/O errors at some call sites',
  ]
  return `this short run left out ${new Intl.ListFormat('en').format(omitted)}. For a full run, ${advice}`
}
