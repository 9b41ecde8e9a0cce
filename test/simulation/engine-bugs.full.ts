/** Checks that `simulateEngine` finds planted bugs with its default options, and accepts the correct engines. */
import { expect, test } from 'vitest'
import { simulateEngine } from '../../src/simulation/index.ts'
import { propertyParameters } from '../property-parameters.ts'
import { engineBugs } from './engine-bugs.ts'
import { smallPaxos } from './small-paxos.ts'
import { smallRaft } from './small-raft.ts'

const { seed: signedSeed, numRuns: seeds } = propertyParameters(10)
const first = signedSeed >>> 0

test.for(engineBugs.filter(({ isCertain }) => isCertain))('each of ten seeds finds $name', async (bug) => {
  for (let seed = first; seed < first + 10; seed++)
    await expect(bug.simulate({ seed, seeds: 1, shrink: false }), `seed ${seed}`).rejects.toThrow(
      bug.violation,
    )
})

test.for(engineBugs.filter(({ isCertain }) => !isCertain))('some seed finds $name', async (bug) => {
  await expect(bug.simulate({ seed: first, seeds: 200, shrink: false })).rejects.toThrow(bug.violation)
})

test('the correct Raft engine passes', async () => {
  const report = await simulateEngine({ ...smallRaft(), seed: first, seeds })
  expect(report.acknowledged).toBeGreaterThan(50 * seeds)
})

test('the correct Paxos engine passes', async () => {
  const report = await simulateEngine({ ...smallPaxos(), seed: first, seeds })
  expect(report.acknowledged).toBeGreaterThan(50 * seeds)
})
