/** Recovers a store from a disk state, checks it against the oracle, and optionally tests further calls. */
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import type { DiskState } from 'holdfast/internal/disk'
import { loadSubject } from '../core/adapter.ts'
import type { StepChoices } from '../core/draw.ts'
import { drawContinuation } from '../core/draw-steps.ts'
import type { Oracle } from '../core/oracle.ts'
import { asJob } from '../core/parallel.ts'
import { withScratchDirectory } from '../core/scratch.ts'
import { toTraceSteps } from '../core/trace-steps.ts'
import type { CrashName } from '../diagnosis/crash.ts'
import type { Verdict } from '../diagnosis/verdict.ts'
import type { Finished, RunRequest } from '../recording/child.ts'
import type { StorePoint } from '../recording/recording.ts'
import {
  type ErrorSummary,
  inFreshProcesses,
  StorageProcess,
  toExitEvent,
} from '../recording/storage-process.ts'
import type { Target } from '../recording/target.ts'
import { saveDisk, storeName } from '../trace/disk-image.ts'

interface Recovery extends Verdict {
  /** The model state after opening, or `undefined` if the observation does not determine it. */
  readonly recovered: unknown
  /** The error that caused the violation, if the store threw one. */
  readonly error: ErrorSummary | undefined
}

/** Returns a step position beyond all earlier ones, so that new values get distinct names. */
export const firstStepAfter = ({ events }: Oracle): number =>
  1000 + (events.findLast((event) => event.kind === 'started')?.at ?? 0)

/** Returns the oracle for a restart after a crash at `point`. */
export function oracleAfter(point: StorePoint, crash: CrashName): Oracle {
  const oracle = point.promises.oracle.copy()
  const last = point.marks().at(-1)
  oracle.record({
    kind: 'crashed',
    text: last?.path && last.kind !== 'fault' ? `${crash} after ${last.text}` : crash,
    isPowerFailure: crash === 'power failure',
  })
  return oracle
}

/**
 * @param before An oracle that has recorded the preceding events. It is not modified.
 * @param calls The steps to run after recovery, or a seed for them. Default: only read the store.
 */
export async function checkRecovery(
  target: Target,
  disk: DiskState,
  before: Oracle,
  calls?: number | readonly StepChoices[],
): Promise<Recovery> {
  const first = await recover(target, disk, before, before.state, calls)
  const isDone =
    calls === undefined || first.violation !== undefined || (first.recovered ?? before.state) === before.state
  // The calls depend on the recovered state. Use a new copy, because closing the store may have repaired it.
  return isDone ? first : await recover(target, disk, before, first.recovered, calls)
}

/** All that a process gets for one recovery. */
interface Input extends Pick<RunRequest, 'start' | 'steps'> {
  readonly from: number
  readonly disk: DiskState
  readonly before: Oracle
}

/** The latest recoveries of each process, which may have left something in its caches. */
const recentInputs = new WeakMap<StorageProcess, readonly Input[]>()
const maxRecentInputs = 8

async function recover(
  target: Target,
  disk: DiskState,
  before: Oracle,
  start: unknown,
  calls?: number | readonly StepChoices[],
): Promise<Recovery> {
  const subject = await loadSubject(target.kind, target.adapterUrl)
  const from = firstStepAfter(before)
  const steps = typeof calls === 'number' ? drawContinuation(subject, calls, start, from) : (calls ?? [])
  const input = { disk, before, from, start, steps }
  return await asJob(async () => {
    const process = StorageProcess.acquire(target)
    const earlier = recentInputs.get(process) ?? []
    recentInputs.set(process, [...earlier, input].slice(-maxRecentInputs))
    const { finished, ...recovery } = await recoverIn(process, input)
    if (finished !== undefined) process.release(finished)
    return { ...recovery, recheckReused: () => asJob(() => recoverAfter(target, earlier, input)) }
  })
}

/**
 * Repeats a recovery in a new process, after those that preceded it. Resolves with `undefined` if they end
 * it.
 */
function recoverAfter(target: Target, earlier: readonly Input[], input: Input): Promise<Verdict | undefined> {
  return inFreshProcesses(async () => {
    const process = StorageProcess.acquire(target)
    try {
      for (const other of earlier) {
        const { finished } = await recoverIn(process, other)
        if (finished === undefined || finished.leftover !== undefined) return undefined
      }
      return await recoverIn(process, input)
    } finally {
      process.kill()
    }
  })
}

async function recoverIn(
  process: StorageProcess,
  { disk, before, from, start, steps }: Input,
): Promise<Recovery & { readonly finished: Finished | undefined }> {
  const oracle = before.copy()
  let recovered: unknown
  let error: ErrorSummary | undefined
  const finished = await withScratchDirectory(async (root) => {
    saveDisk(disk, root)
    const request = { directory: join(root, storeName), from, start, steps, readsRarely: true }
    const last = await process.run(request, (event, thrown) => {
      const isFirst = oracle.eventCount === before.eventCount
      if (oracle.violation !== undefined || (!isFirst && !isDeepStrictEqual(recovered, start))) return
      oracle.record(event)
      error = oracle.violation && (thrown ?? error)
      if (isFirst && !oracle.isAmbiguous()) recovered = oracle.state
    })
    if (last === undefined) oracle.record(toExitEvent(await process.exited))
    // What the store has left running must not see its directory vanish.
    else if (last.leftover !== undefined) process.kill()
    return last
  })
  const { violation, events } = oracle
  return { violation, events, trace: violation ? toTraceSteps(events) : [], recovered, error, finished }
}
