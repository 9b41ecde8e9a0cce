/** Opens the storage on a disk that an ending has left, compares it with what may be there, and goes on to use it. */

import { join } from 'node:path'
import type { DiskState } from 'holdfast/disk'
import type { Event, Judge } from '../core/judge.ts'
import { inScratch } from '../core/scratch.ts'
import type { AnySubject } from '../core/subject.ts'
import { saveDisk } from '../trace/disk-image.ts'
import { drawSteps } from './draw-steps.ts'
import type { Target } from './ending.ts'
import { StorageProcess, type Thrown } from './storage-process.ts'

/** The name of the storage's own directory on every disk. */
export const storeName = 'store'

/** Steps behind an ending are counted from here, so that what they write has names of its own. */
export const stepsAfter = 1_000_000

export interface DiskTrial {
  readonly target: Target
  readonly subject: AnySubject
  readonly disk: DiskState
  /** It has heard what happened before. What is wrong, it has found when this is done. */
  readonly judge: Judge
  /** Decides what is written after the storage was opened. Default: it is only looked at. */
  readonly seed?: number | undefined
}

export interface Tried {
  /** What the storage showed at first, or that it did not. */
  readonly shown: Event
  /** What it threw where the judge has found something. */
  readonly thrown: Thrown | undefined
}

export async function tryDisk({ target, subject, disk, judge, seed }: DiskTrial): Promise<Tried> {
  const process = StorageProcess.take(target)
  const heard: Event[] = []
  let refusal: Thrown | undefined
  const hear = (event: Event, thrown?: Thrown): void => {
    if (judge.finding !== undefined) return
    heard.push(event)
    judge.witness(event)
    if (judge.finding !== undefined) refusal = thrown
  }
  const lived = await inScratch(async (root) => {
    saveDisk(disk, root)
    const life = { directory: join(root, storeName), from: stepsAfter }
    if (seed === undefined) return await process.live({ ...life, steps: [] }, hear)
    // It goes on where it is in the state that was expected; otherwise it is opened again, as one that it may be in as well.
    while (heard.length < 2 && judge.finding === undefined) {
      const start = judge.now
      const steps = drawSteps(subject, { seed, length: 2, start, from: stepsAfter })
      if ((await process.live({ ...life, start, steps }, hear)) === undefined) return undefined
    }
    return judge.finding === undefined
      ? await process.live({ ...life, start: judge.now, steps: [] }, hear)
      : []
  })
  if (lived !== undefined) process.rest()
  else hear({ kind: 'unusable', text: `its process ${(await process.ended).how}` })
  return { shown: heard[0] as Event, thrown: refusal }
}
