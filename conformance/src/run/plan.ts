/** Decides which fault modes run on which stores. */
import { type Kind, loadAdapter } from '../core/adapter.ts'
import { inProcessMode } from '../faults/in-process.ts'
import { type FaultMode, faultModes, type Target } from '../faults/index.ts'
import { powerLossMode } from '../faults/power-loss.ts'
import { straceProblem } from '../trace/strace.ts'
import { CommandLineError } from './options.ts'

export interface NamedTarget extends Target {
  readonly storage: string
}

export interface Job extends NamedTarget {
  readonly mode: FaultMode
  /** Why the job cannot run, which makes its test incomplete. */
  readonly obstacle?: string | undefined
}

interface Selection {
  /** The modes to run. Default: those that apply. */
  readonly fault?: readonly string[] | undefined
  readonly skip?: readonly string[] | undefined
  /** Whether this is the run without an adapter, which does not require strace. */
  readonly isBuiltIn?: boolean
}

/** Lists a target for each adapter and storage kind. */
export async function loadTargets(
  adapterUrls: readonly string[],
  fileSystem: Target['fileSystem'],
): Promise<NamedTarget[]> {
  const targets: NamedTarget[] = []
  for (const adapterUrl of adapterUrls) {
    const { name: storage, subjects } = await loadAdapter(adapterUrl)
    for (const kind of Object.keys(subjects) as Kind[])
      targets.push({ kind, adapterUrl, storage, fileSystem })
  }
  return targets
}

/** @throws {CommandLineError} If there is no such mode. */
export function findFaultMode(name: string): FaultMode {
  const found = faultModes.find((mode) => mode.name === name)
  if (found !== undefined) return found
  throw new CommandLineError(
    `Unknown fault mode "${name}": expected one of ${faultModes.map((mode) => mode.name).join(', ')}`,
  )
}

/** Orders the jobs by mode, most effective first. A plan that never cuts the power cannot pass. */
export async function planJobs(targets: readonly NamedTarget[], selection: Selection): Promise<Job[]> {
  const named = selection.fault?.map(findFaultMode)
  const skipped = selection.skip?.map(findFaultMode) ?? []
  const jobs: Job[] = []
  for (const mode of (named ?? faultModes).filter((mode) => !skipped.includes(mode)))
    for (const target of targets) {
      const job = { ...target, mode, obstacle: await mode.skipReason(target) }
      if (named !== undefined || (await runsByDefault(job, selection))) jobs.push(job)
    }
  if (jobs.some(({ mode }) => mode.cutsPower)) return jobs
  for (const target of targets) {
    const reason = (await findTracingProblem(target)) ?? 'this mode was left out'
    jobs.push({ ...target, mode: powerLossMode, obstacle: `durability was not tested, because ${reason}` })
  }
  return jobs
}

async function runsByDefault(job: Job, { isBuiltIn }: Selection): Promise<boolean> {
  const { mode, obstacle } = job
  if (obstacle !== undefined) return false
  if (isBuiltIn && mode.needsStrace) return straceProblem() === undefined
  // `power-loss` covers all that `in-process` does. The built-in run needs it in place of a `no-faults` test.
  return mode !== inProcessMode || isBuiltIn === true || (await findTracingProblem(job)) !== undefined
}

const findTracingProblem = async (target: Target): Promise<string | undefined> =>
  (await powerLossMode.skipReason(target)) ?? straceProblem()

/** Says what the fault modes leave out at an effort below 1. */
export function describeShortRun(effort: number): string {
  const omitted = [
    ...(effort < 0.5 ? ['the long history that reaches compaction'] : []),
    ...(effort <= 4 / 6 ? ['batches of thousands'] : []),
    ...(effort <= 5 / 6 ? ['values of megabytes'] : []),
    'I/O errors at some call sites',
  ]
  return `this short run left out ${new Intl.ListFormat('en').format(omitted)}. For a full run, pass --effort 1`
}
