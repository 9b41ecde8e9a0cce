/**
 * Power failures, kills, I/O errors, full disks and corruption on a `SimulatedDisk`. Needs no external tool.
 */
import { loadAdapter, loadSubject } from '../core/adapter.ts'
import { recorded, seeded } from '../core/draw.ts'
import { runOnSimulatedDisk, type SimulationResult } from '../holdfast/simulated/simulated-run.ts'
import type { FaultMode, Trial } from './fault-mode.ts'

const stepsPerHistory = 50

function toTrial({ violation, steps, trace, coverage }: SimulationResult, seed: number): Trial {
  const counts = { histories: 1, recoveries: coverage.crashStates, 'I/O errors': coverage.ioErrors }
  return { violation, steps, trace, faultParams: [seed], counts }
}

export const simulatedDiskMode: FaultMode = {
  name: 'simulated-disk',
  requiredCounts: ['recoveries'],
  shrinkAttempts: 300,
  async skipReason({ adapterUrl }) {
    return (await loadAdapter(adapterUrl)).acceptsFileSystem
      ? undefined
      : "the store does not use Holdfast's FileSystem"
  },
  async *trials({ kind, adapterUrl }, seed, effort) {
    const subject = await loadSubject(kind, adapterUrl)
    const seeds = seeded(seed)
    for (let at = 0; at < 20 * effort; at++) {
      const runSeed = seeds(2 ** 32)
      const sources = Array.from({ length: stepsPerHistory }, () => seeded(seeds(2 ** 32)))
      yield toTrial(await runOnSimulatedDisk(subject, runSeed, sources), runSeed)
    }
  },
  async replay({ kind, adapterUrl }, steps, [seed = 0]) {
    return toTrial(
      await runOnSimulatedDisk(await loadSubject(kind, adapterUrl), seed, steps.map(recorded)),
      seed,
    )
  },
}
