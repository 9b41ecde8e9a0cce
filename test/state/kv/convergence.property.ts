/** Checks that replicas of one log converge despite different backends and histories. */
import { join } from 'node:path'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { applyModelEntries } from '../../../conformance/src/holdfast/subjects/state-machine-entries.ts'
import type { ModelEntry } from '../../../conformance/src/holdfast/subjects/state-machine-model.ts'
import { SeededRandom } from '../../../failpoints/index.ts'
import type { KeyValueStore } from '../../../src/state/kv/index.ts'
import { effort, propertyParameters } from '../../support/property-parameters.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'
import type { StateMachineAdapter } from './adapters.ts'
import { fileAdapter, lmdbAdapter } from './adapters.ts'
import { computeDigest, transfer } from './expectations.ts'
import { LogGenerator } from './history.ts'

/** HOLDFAST_EFFORT lengthens the log instead of adding histories. Long logs compare their digests less often. */
const length = 100 * Math.ceil(6 * effort)
const step = length < 2_000 ? 100 : 1_000

interface Replica {
  readonly adapter: StateMachineAdapter
  readonly directory: string
  readonly random: SeededRandom
  machine: KeyValueStore
}

async function start(adapter: StateMachineAdapter, directory: string): Promise<KeyValueStore> {
  const machine = adapter.create(directory, { collectPerApply: 2 })
  await machine.start()
  return machine
}

/** Applies the log through `index` in random batches, occasionally crashing and resuming after recovery. */
async function applyThrough(replica: Replica, log: readonly ModelEntry[], index: number): Promise<void> {
  const { adapter, directory, random } = replica
  while (replica.machine.applied().index < index) {
    const { machine } = replica
    const from = machine.applied().index
    const to = Math.min(index, machine.applied().index + random.integer(1, 24))
    await applyModelEntries(machine, log.slice(from, to))
    const action = random.weighted({ nothing: 12, collect: 3, checkpoint: 1, die: 2, reopen: 1 })
    if (action === 'collect') await machine.collectExpired(random.integer(1, 9))
    if (action === 'checkpoint') await machine.checkpoint()
    if (action === 'reopen') await machine.close()
    if (action === 'die') machine.abort()
    if (action === 'die' || action === 'reopen') replica.machine = await start(adapter, directory)
  }
}

test('replicas agree at each index regardless of batching, crashes, garbage collection and snapshots', async () => {
  await fc.assert(
    fc.property(fc.nat(2 ** 32 - 1), async (seed) => {
      const log = new LogGenerator(new SeededRandom(seed, 'log'), { index: 0, term: 0, clock: 0 }).entries(
        length,
      )
      // Crashes are simulated in-process, so tmpfs preserves data as well as a disk would.
      const home = fastDirectory()
      const replicas: Replica[] = []
      try {
        const adapters = [lmdbAdapter, fileAdapter, fileAdapter, lmdbAdapter]
        for (const [position, adapter] of adapters.entries()) {
          const directory = join(home, String(position))
          const random = new SeededRandom(seed, `replica ${position}`)
          replicas.push({ adapter, directory, random, machine: await start(adapter, directory) })
        }
        const [leader, ...others] = replicas as [Replica, ...Replica[]]
        for (let index = step; index <= length; index += step) {
          await applyThrough(leader, log, index)
          const expected = await computeDigest(leader.machine)
          for (const [position, other] of others.entries()) {
            // The last two replicas alternate between applying entries and installing a snapshot of either
            // format.
            const sender = other.random.pick([leader, ...others.slice(0, 1)])
            if (position > 0 && index % (2 * step) === 0) await transfer(sender.machine, other.machine)
            else await applyThrough(other, log, index)
            expect(await computeDigest(other.machine)).toEqual(expected)
          }
        }
      } finally {
        await Promise.all(replicas.map(({ machine }) => machine.close()))
      }
    }),
    { ...propertyParameters(1), numRuns: 1 },
  )
})
