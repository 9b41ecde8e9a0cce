/** System calls of the storage fail, as on a broken disk or a full one. What it acks must be on disk all the same. */

import { rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { DiskState } from 'holdfast/disk'
import { loadAdapter, loadSubject } from '../core/adapter.ts'
import { type Step, seeded } from '../core/draw.ts'
import { inScratch } from '../core/scratch.ts'
import { loadDisk } from '../trace/disk-image.ts'
import { drawSteps } from './draw-steps.ts'
import type { Ending, Target, Trial } from './ending.ts'
import { PoweredLife, tellFailure } from './powered-life.ts'
import { Rarest } from './rarest.ts'
import { type RecordingOptions, record, whyNotRecorded } from './recorder.ts'
import { storeName } from './try-disk.ts'

interface Fault {
  /** What strace makes of which calls. It counts the calls of each name, and of each thread, by themselves. */
  readonly calls?: readonly string[]
  /**
   * Node makes such calls too, so that they fail on files of the storage alone, and nothing is recorded of others. What is missing then is
   * missing for the next process as well: the power need not go to see that.
   */
  readonly isOnFiles?: boolean
  /** No file can grow beyond some size: a write comes back short, and the next one fails. Then there is room again. */
  readonly isLimited?: boolean
}

const faults: readonly Fault[] = [
  // Nothing else: storage that has refused a write may refuse all others, and syncs no more.
  { calls: ['?fsync,?fdatasync:error=EIO'] },
  // A write is a sync as well, where the file was opened for that.
  { calls: ['?pwrite64,?pwritev:error=EIO'] },
  {
    calls: ['?write:error=ENOSPC', '?read,?pread64,?preadv:error=EIO', '?openat:error=EMFILE'],
    isOnFiles: true,
  },
  {
    calls: [
      '?pwrite64,?pwritev,?ftruncate,?fallocate,?mkdir,?mkdirat,?rename,?renameat,?renameat2:error=ENOSPC',
    ],
  },
  { isLimited: true },
  { calls: ['?read,?pread64,?preadv:error=EIO', '?openat:error=EMFILE'], isOnFiles: true },
]

/** Of the calls of a name, one in so many fails: at least, and at most. */
const [periodMin, periodMax] = [3, 15]

/** All files that the storage has in a history, with the sizes that they grow to. */
async function filesOf(options: RecordingOptions): Promise<Map<string, number>> {
  const root = dirname(options.order.directory)
  const files = new Map<string, number>()
  for await (const one of record(options))
    if (one.kind === 'moment')
      for (const { path, node } of one.disk.paths())
        files.set(join(root, path), one.disk.contentOf(node)?.size ?? 0)
  rmSync(options.order.directory, { recursive: true })
  return files
}

/** `end`: which of the `faults`, which call is the first to fail, and how many later the next. */
async function fail(target: Target, steps: readonly Step[], end: readonly number[]): Promise<Trial> {
  const [number = 0, first = 1, period = 1] = end
  const { calls = [], isOnFiles = false, isLimited = false } = faults[number] ?? {}
  const { volatileFiles, syncsOnOpen, needsJournal } = await loadAdapter(target.adapterUrl)
  const subject = await loadSubject(target.kind, target.adapterUrl)
  const options = { target, subject, syncsOnOpen, volatileFiles: new Set(volatileFiles) }
  const empty = DiskState.empty(needsJournal)
  const life = await inScratch(async (root) => {
    const order = { steps, directory: join(root, storeName) }
    const files = isOnFiles || isLimited ? await filesOf({ ...options, order, disk: empty }) : new Map()
    const watched = isOnFiles ? ['/dev/null', ...files.keys()].flatMap((path) => ['-P', path]) : []
    const injected = calls.flatMap((one) => ['-e', `inject=${one}:when=${first}+${period}`])
    const bytesMax = Math.ceil(Math.max(...files.values()) * (period / periodMax))
    const life = new PoweredLife({
      ...{ ...options, shown: new Map(), rarest: new Rarest(), draw: seeded(1), disksPerMoment: 4 },
      ...{ isPartial: isOnFiles, strace: [...watched, ...injected] },
      // With one thread for all calls that do not block, these are counted together.
      shell: `export UV_THREADPOOL_SIZE=1${isLimited ? `; prlimit --fsize=${bytesMax}: --pid $$` : ''}`,
    })
    await life.run(root, { steps, isUnderFaults: true }, empty)
    await life.look(loadDisk(root, options.volatileFiles))
    return life
  })
  const { failure, failedCalls } = life
  const one = failedCalls[period % failedCalls.length]
  const counts = { failedCalls: failedCalls.length }
  // What goes wrong without a failing call is for other endings to tell.
  if (one === undefined && !isLimited) return { finding: undefined, steps, end, told: [], counts }
  // The next write may repair what was lost. So the same calls fail once more, and one of them in the last step.
  if (failure === undefined && isOnFiles && one !== undefined && one.at + 1 < steps.length)
    return await fail(target, steps.slice(0, one.at + 1), end)
  const said = `these calls had failed: ${failedCalls.map(({ call }) => call).join(', ')}`
  return {
    finding: failure?.finding,
    steps,
    end,
    told: failure ? [...tellFailure(failure), said] : [],
    counts,
  }
}

export const failingCalls: Ending = {
  name: 'failing-calls',
  whyNot: whyNotRecorded,
  async *trials(target, seed, signal) {
    const subject = await loadSubject(target.kind, target.adapterUrl)
    const draw = seeded(seed)
    for (let at = 0; !signal.aborted; at++) {
      const steps = drawSteps(subject, { seed: seed + at, length: 16 })
      const period = periodMin + draw(periodMax - periodMin)
      yield await fail(target, steps, [at % faults.length, 1 + draw(periodMin), period])
    }
  },
  again: fail,
}
