/**
 * Power failures, kills, I/O errors, full disks and corruption on a `SimulatedDisk`. Needs no external tool.
 */

import { on } from 'node:events'
import { Worker } from 'node:worker_threads'
import { loadAdapter, loadSubject } from '../core/adapter.ts'
import { recorded, seeded } from '../core/draw.ts'
import { IncompleteError } from '../core/incomplete-error.ts'
import { runOnSimulatedDisk, type SimulationResult } from '../holdfast/simulated/simulated-run.ts'
import { type FaultMode, restartsCounter, type Trial } from './fault-mode.ts'
import type { HistoryRequest } from './simulated-disk-worker.ts'

const histories = 100
const stepsPerHistory = 50

function toTrial({ violation, steps, trace, coverage }: SimulationResult, seed: number): Trial {
  const counts = {
    histories: 1,
    recoveries: coverage.crashStates,
    [restartsCounter]: coverage.restartsAfterWrite,
    'I/O errors': coverage.ioErrors,
  }
  return { violation, steps, trace, faultParams: [seed], counts }
}

export const simulatedDiskMode: FaultMode = {
  name: 'simulated-disk',
  requiredCounts: ['recoveries', restartsCounter],
  plan: { counter: 'histories', checks: histories },
  shrinkAttempts: 300,
  cutsPower: true,
  async skipReason({ adapterUrl }) {
    return (await loadAdapter(adapterUrl)).acceptsFileSystem
      ? undefined
      : "the store does not use Holdfast's FileSystem"
  },
  async *trials({ kind, adapterUrl }, seed, effort) {
    const program = new URL('./simulated-disk-worker.js', import.meta.url)
    const worker = new Worker(program, { workerData: { kind, adapterUrl } })
    const replies = on(worker, 'message', { close: ['exit'] })
    const seeds = seeded(seed)
    try {
      for (let at = 0; at < histories * effort; at++) {
        const runSeed = seeds(2 ** 32)
        const stepSeeds = Array.from({ length: stepsPerHistory }, () => seeds(2 ** 32))
        worker.postMessage({ runSeed, stepSeeds } satisfies HistoryRequest)
        const { done, value } = await replies.next()
        if (done) throw new IncompleteError('the store ended its thread')
        yield toTrial(value[0], runSeed)
      }
    } finally {
      await worker.terminate()
    }
  },
  async replay({ kind, adapterUrl }, steps, [seed = 0]) {
    return toTrial(
      await runOnSimulatedDisk(await loadSubject(kind, adapterUrl), seed, steps.map(recorded)),
      seed,
    )
  },
}
