/** Checks that `simulateEngine` finds planted bugs with its default options, and accepts the correct engines. */
import { expect, test } from 'vitest'
import { simulateEngine } from '../../src/simulation/index.ts'
import { propertyParameters } from '../support/property-parameters.ts'
import { blatantBugs, subtleBugs } from './engine-bugs.ts'
import { smallPaxos } from './small-paxos.ts'
import { smallRaft } from './small-raft.ts'

const { seed: signedSeed, numRuns: seeds } = propertyParameters(10)
const first = signedSeed >>> 0

test.for(blatantBugs)('each of ten seeds finds $name', async (bug) => {
  for (let seed = first; seed < first + 10; seed++)
    await expect(bug.simulate({ seed, seeds: 1, shrink: false }), `seed ${seed}`).rejects.toThrow(
      bug.violation,
    )
})

test.for(subtleBugs)('finds $name, and names the rule', async ({ simulate, violation }, { annotate }) => {
  // A bug may break several rules, and the seed decides which one first.
  const failures: string[] = []
  for (let seed = first; seed < first + 200 && !violation.test(failures.join()); seed++)
    await simulate({ seed, seeds: 1, shrink: false }).catch(({ message }) =>
      failures.push(message.split('\n')[0]),
    )
  expect(failures.join('\n')).toMatch(violation)
  await annotate(`From seed ${first}: ${failures[0]}`)
})

test('the correct Raft engine passes', async () => {
  const report = await simulateEngine({ ...smallRaft(), seed: first, seeds })
  expect(report.acknowledged).toBeGreaterThan(50 * seeds)
  expect(report.reads).toBeGreaterThan(seeds)
})

test('the correct Paxos engine passes', async () => {
  const report = await simulateEngine({ ...smallPaxos(), seed: first, seeds })
  expect(report.acknowledged).toBeGreaterThan(50 * seeds)
  expect(report.reads).toBeGreaterThan(seeds)
})
