/** A failure is replayed with a watcher, which records the writes for its explanation. That must not change the run. */
import { expect, test } from 'vitest'
import { runEngine } from '../../src/simulation/engine/engine-cluster.ts'
import { crashSites, type Engine } from '../../src/simulation/engine/engine-process.ts'
import { generateEngineSchedule } from '../../src/simulation/engine/engine-schedule.ts'
import { engineFaults as faults } from '../../src/simulation/engine/simulate-engine.ts'
import { withReplacedGlobals } from '../../src/simulation/hosts/process-globals.ts'
import { RaftStorage } from '../../src/storage/raft/index.ts'
import { propertyParameters } from '../support/property-parameters.ts'
import { leaseRaft } from './lease-raft.ts'

const { seed: first, numRuns } = propertyParameters(12)
const seeds = Array.from({ length: numRuns }, (_, at) => (first >>> 0) + at)
const engine = { ...leaseRaft(), protocol: 'raft', open: RaftStorage.open, ignore: [] } as Engine

test.for(seeds)('an engine with snapshots takes the same course when it is watched (seed %i)', (seed) =>
  withReplacedGlobals(async () => {
    const schedule = generateEngineSchedule(seed, { nodes: 3, faults, leases: true, crashSites })
    const course = async (isWatched: boolean) =>
      (await runEngine(schedule, engine, faults, isWatched)).events
        .filter(({ kind }) => kind !== 'start' && kind !== 'write')
        .map(({ step, id, kind }) => `${step} ${id} ${kind}`)
    expect(await course(true)).toEqual(await course(false))
  }),
)
