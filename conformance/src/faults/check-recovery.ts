/** Recovers a store from a disk state, checks it against the oracle, and optionally tests further calls. */

import { join } from 'node:path'
import type { DiskState } from 'holdfast/disk'
import type { Event, Oracle } from '../core/oracle.ts'
import { withScratchDirectory } from '../core/scratch.ts'
import type { AnySubject } from '../core/subject.ts'
import { saveDisk } from '../trace/disk-image.ts'
import { drawSteps } from './draw-steps.ts'
import type { Target } from './fault-mode.ts'
import { type ErrorSummary, StorageProcess } from './storage-process.ts'

/** The name of the store's directory under the disk root. */
export const storeName = 'store'

/** The position of the first step after recovery. It is large so that new values get distinct names. */
export const firstStepAfterRecovery = 1_000_000

interface RecoveryCheck {
  readonly target: Target
  readonly subject: AnySubject
  readonly disk: DiskState
  /** An oracle that has recorded the preceding events. The check leaves any violation in it. */
  readonly oracle: Oracle
  /** The seed for calls made after recovery. Default: only read the store. */
  readonly seed?: number | undefined
}

interface RecoveryResult {
  /** The first event: `opened` with the recovered state, or `unusable`. */
  readonly firstEvent: Event
  /** The error that caused the violation, if the store threw one. */
  readonly error: ErrorSummary | undefined
}

export async function checkRecovery({
  target,
  subject,
  disk,
  oracle,
  seed,
}: RecoveryCheck): Promise<RecoveryResult> {
  const process = StorageProcess.acquire(target)
  const events: Event[] = []
  let cause: ErrorSummary | undefined
  const onEvent = (event: Event, error?: ErrorSummary): void => {
    if (oracle.violation !== undefined) return
    events.push(event)
    oracle.record(event)
    if (oracle.violation !== undefined) cause = error
  }
  const hits = await withScratchDirectory(async (root) => {
    saveDisk(disk, root)
    const request = { directory: join(root, storeName), from: firstStepAfterRecovery }
    if (seed === undefined) return await process.run({ ...request, steps: [] }, onEvent)
    // The child stops after opening if it recovers a valid state other than `start`. Retry from that state.
    while (events.length < 2 && oracle.violation === undefined) {
      const start = oracle.state
      const steps = drawSteps(subject, { seed, length: 2, start, from: firstStepAfterRecovery })
      if ((await process.run({ ...request, start, steps }, onEvent)) === undefined) return undefined
    }
    return oracle.violation === undefined
      ? await process.run({ ...request, start: oracle.state, steps: [] }, onEvent)
      : []
  })
  if (hits !== undefined) process.release()
  else onEvent({ kind: 'unusable', text: `the process ${(await process.exited).description}` })
  return { firstEvent: events[0] as Event, error: cause }
}
