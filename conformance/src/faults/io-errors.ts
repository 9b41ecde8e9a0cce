/** Injects system call errors to simulate a failing or full disk. Acknowledged writes must remain durable. */

import { rmSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { DiskState } from 'holdfast/disk'
import { loadAdapter, loadSubject } from '../core/adapter.ts'
import { type StepChoices, seeded } from '../core/draw.ts'
import { withScratchDirectory } from '../core/scratch.ts'
import { loadDisk } from '../trace/disk-image.ts'
import { storeName } from './check-recovery.ts'
import { CoverageSampler } from './coverage-sampler.ts'
import { drawSteps } from './draw-steps.ts'
import type { FaultMode, Target, Trial } from './fault-mode.ts'
import { formatPowerLossTrace, PowerLossRun } from './power-loss-run.ts'
import { type RecordingOptions, recordRun, straceSkipReason } from './recorder.ts'

interface Fault {
  /** Expressions for strace's `-e inject`. strace counts invocations per system call and per thread. */
  readonly calls?: readonly string[]
  /**
   * Whether to restrict tracing to the store's files, because Node itself also makes these system calls. The
   * partial trace rules out power failures, but data lost to these errors is missing after a plain restart
   * too.
   */
  readonly storeFilesOnly?: boolean
  /**
   * Whether to limit the file size, causing a short write and then a failed one. The limit is then lifted.
   */
  readonly limitsFileSize?: boolean
}

const faults: readonly Fault[] = [
  // Fail only fsync, because a store poisoned by a failed write would never reach it.
  { calls: ['?fsync,?fdatasync:error=EIO'] },
  // With O_SYNC or O_DSYNC, a failed write is also a failed sync.
  { calls: ['?pwrite64,?pwritev:error=EIO'] },
  {
    calls: ['?write:error=ENOSPC', '?read,?pread64,?preadv:error=EIO', '?openat:error=EMFILE'],
    storeFilesOnly: true,
  },
  {
    calls: [
      '?pwrite64,?pwritev,?ftruncate,?fallocate,?mkdir,?mkdirat,?rename,?renameat,?renameat2:error=ENOSPC',
    ],
  },
  { limitsFileSize: true },
  { calls: ['?read,?pread64,?preadv:error=EIO', '?openat:error=EMFILE'], storeFilesOnly: true },
]

/** Bounds for the injection period: every nth invocation of a system call fails. */
const [minPeriod, maxPeriod] = [3, 15]

/** Runs the history without faults and returns every path that it creates, with its last size in bytes. */
async function discoverFiles(options: RecordingOptions): Promise<Map<string, number>> {
  const root = dirname(options.request.directory)
  const files = new Map<string, number>()
  for await (const item of recordRun(options))
    if (item.kind === 'crash-point')
      for (const { path, node } of item.disk.paths())
        files.set(join(root, path), item.disk.contentOf(node)?.size ?? 0)
  rmSync(options.request.directory, { recursive: true })
  return files
}

/**
 * Runs one trial. `faultParams` holds an index into `faults`, the first invocation to fail, and the period.
 */
async function runWithErrors(
  target: Target,
  steps: readonly StepChoices[],
  faultParams: readonly number[],
): Promise<Trial> {
  const [faultIndex = 0, first = 1, period = 1] = faultParams
  const { calls = [], storeFilesOnly = false, limitsFileSize = false } = faults[faultIndex] ?? {}
  const { volatileFiles, syncsOnOpen, needsJournal } = await loadAdapter(target.adapterUrl)
  const subject = await loadSubject(target.kind, target.adapterUrl)
  const options = { target, subject, syncsOnOpen, volatileFiles: new Set(volatileFiles) }
  const empty = DiskState.empty(needsJournal)
  const run = await withScratchDirectory(async (root) => {
    const request = { steps, directory: join(root, storeName) }
    const files =
      storeFilesOnly || limitsFileSize ? await discoverFiles({ ...options, request, disk: empty }) : new Map()
    const watched = storeFilesOnly ? ['/dev/null', ...files.keys()].flatMap((path) => ['-P', path]) : []
    const injected = calls.flatMap((spec) => ['-e', `inject=${spec}:when=${first}+${period}`])
    const maxBytes = Math.ceil(Math.max(...files.values()) * (period / maxPeriod))
    const run = new PowerLossRun({
      ...{
        ...options,
        recoveries: new Map(),
        sampler: new CoverageSampler(),
        draw: seeded(1),
        statesPerCrashPoint: 4,
      },
      ...{ isPartial: storeFilesOnly, strace: [...watched, ...injected] },
      // Use one pool thread so that strace counts all asynchronous I/O together.
      shell: `export UV_THREADPOOL_SIZE=1${limitsFileSize ? `; prlimit --fsize=${maxBytes}: --pid $$` : ''}`,
    })
    await run.execute(root, { steps, hasExternalFaults: true }, empty)
    await run.checkRestart(loadDisk(root, options.volatileFiles))
    return run
  })
  const { failure, failedCalls } = run
  const sampled = failedCalls[period % failedCalls.length]
  const counts = { 'I/O errors': failedCalls.length }
  // No error was injected, so leave any violation to the other fault modes.
  if (sampled === undefined && !limitsFileSize)
    return { violation: undefined, steps, faultParams, trace: [], counts }
  // A later write may mask data loss, so rerun the history and stop right after a step with an error.
  if (failure === undefined && storeFilesOnly && sampled !== undefined && sampled.at + 1 < steps.length)
    return await runWithErrors(target, steps.slice(0, sampled.at + 1), faultParams)
  const summary = `failed system calls: ${failedCalls.map(({ call }) => call).join(', ')}`
  return {
    violation: failure?.violation,
    steps,
    faultParams,
    trace: failure ? [...formatPowerLossTrace(failure), summary] : [],
    counts,
  }
}

export const ioErrorsMode: FaultMode = {
  name: 'io-errors',
  skipReason: straceSkipReason,
  async *trials(target, seed, signal) {
    const subject = await loadSubject(target.kind, target.adapterUrl)
    const draw = seeded(seed)
    for (let at = 0; !signal.aborted; at++) {
      const steps = drawSteps(subject, { seed: seed + at, length: 16 })
      const period = minPeriod + draw(maxPeriod - minPeriod)
      yield await runWithErrors(target, steps, [at % faults.length, 1 + draw(minPeriod), period])
    }
  },
  replay: runWithErrors,
}
