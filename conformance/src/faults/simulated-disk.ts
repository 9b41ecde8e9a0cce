/**
 * Power failures, kills, I/O errors, full disks and corruption on a `SimulatedDisk`. Needs no external tool.
 */
import { loadAdapter, loadSubject } from '../core/adapter.ts'
import { recorded, seeded } from '../core/draw.ts'
import { runOnSimulatedDisk, type SimulationResult } from '../simulated/simulated-run.ts'
import type { Ending, Trial } from './ending.ts'

const stepsPerHistory = 50

function trialOf({ finding, steps, trace, coverage }: SimulationResult, seed: number): Trial {
  const counts = { 'crash states': coverage.crashStates, 'I/O errors': coverage.ioErrors }
  return { finding, steps, told: trace, end: [seed], counts }
}

export const simulatedDisk: Ending = {
  name: 'simulated-disk',
  weight: 5,
  async whyNot({ adapterUrl }) {
    return (await loadAdapter(adapterUrl)).acceptsFileSystem
      ? undefined
      : "the store does not use Holdfast's FileSystem"
  },
  async *trials({ kind, adapterUrl }, seed, signal) {
    const subject = await loadSubject(kind, adapterUrl)
    const seeds = seeded(seed)
    while (!signal.aborted) {
      const runSeed = seeds(2 ** 32)
      const sources = Array.from({ length: stepsPerHistory }, () => seeded(seeds(2 ** 32)))
      yield trialOf(await runOnSimulatedDisk(subject, runSeed, sources), runSeed)
    }
  },
  async again({ kind, adapterUrl }, steps, [seed = 0]) {
    return trialOf(
      await runOnSimulatedDisk(await loadSubject(kind, adapterUrl), seed, steps.map(recorded)),
      seed,
    )
  },
}
