/** Runs histories on the simulated disk. They never wait for I/O, so on the main thread they would use one core. */
import { parentPort, workerData } from 'node:worker_threads'
import { loadSubject } from '../core/adapter.ts'
import { seeded } from '../core/draw.ts'
import { runOnSimulatedDisk } from '../holdfast/simulated/simulated-run.ts'
import type { Target } from '../recording/target.ts'

/** The worker replies to each request with a `SimulationResult`. */
export interface HistoryRequest {
  readonly runSeed: number
  readonly stepSeeds: readonly number[]
}

const { kind, adapterUrl } = workerData as Target
const subject = await loadSubject(kind, adapterUrl)

parentPort?.on('message', async ({ runSeed, stepSeeds }: HistoryRequest) => {
  parentPort?.postMessage(await runOnSimulatedDisk(subject, runSeed, stepSeeds.map(seeded)))
})
