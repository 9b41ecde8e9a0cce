/** Recovers a store from a disk state, checks it against the oracle, and optionally tests further calls. */
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import type { DiskState } from 'holdfast/internal/disk'
import { loadSubject } from '../core/adapter.ts'
import type { StepChoices } from '../core/draw.ts'
import { formatEvents } from '../core/format-events.ts'
import type { Oracle } from '../core/oracle.ts'
import { withScratchDirectory } from '../core/scratch.ts'
import { saveDisk, storeName } from '../trace/disk-image.ts'
import { drawContinuation } from './draw-steps.ts'
import type { Target, Verdict } from './fault-mode.ts'
import { type ErrorSummary, StorageProcess, toExitEvent } from './storage-process.ts'

interface Recovery extends Verdict {
  /** The model state after opening, or `undefined` if the observation does not determine it. */
  readonly recovered: unknown
  /** The error that caused the violation, if the store threw one. */
  readonly error: ErrorSummary | undefined
}

/** Returns a step position beyond all earlier ones, so that new values get distinct names. */
export const firstStepAfter = ({ events }: Oracle): number =>
  1000 + (events.findLast((event) => event.kind === 'started')?.at ?? 0)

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

async function recover(
  target: Target,
  disk: DiskState,
  before: Oracle,
  start: unknown,
  calls?: number | readonly StepChoices[],
): Promise<Recovery> {
  const subject = await loadSubject(target.kind, target.adapterUrl)
  const [oracle, from] = [before.copy(), firstStepAfter(before)]
  const steps = typeof calls === 'number' ? drawContinuation(subject, calls, start, from) : (calls ?? [])
  const process = StorageProcess.acquire(target)
  let recovered: unknown
  let error: ErrorSummary | undefined
  await withScratchDirectory(async (root) => {
    saveDisk(disk, root)
    const request = { directory: join(root, storeName), from, start, steps, readsRarely: true }
    const finished = await process.run(request, (event, thrown) => {
      const isFirst = oracle.eventCount === before.eventCount
      if (oracle.violation !== undefined || (!isFirst && !isDeepStrictEqual(recovered, start))) return
      oracle.record(event)
      error = oracle.violation && (thrown ?? error)
      if (isFirst && !oracle.isAmbiguous()) recovered = oracle.state
    })
    if (finished !== undefined) process.release(finished)
    else oracle.record(toExitEvent(await process.exited))
  })
  const { violation, events } = oracle
  return { violation, events, trace: violation ? formatEvents(events) : [], recovered, error }
}
