/** Runs HOLDFAST_RUNS simulations per cluster size. 500 runs produce about half a million events. */
import { expect } from 'vitest'
import { simulate } from '../../src/simulation/index.ts'
import { type Put, Puts } from '../cluster/test-cluster.ts'
import { engineTest } from '../engines/engine-test.ts'
import { propertyParameters } from '../property-parameters.ts'

const commands = (random: () => number): Put => ({
  key: `${Math.floor(random() * 5)}`,
  value: 'x'.repeat(random() * 200),
})

engineTest.each([3, 5])('%i members lose no data under random faults', async (members) => {
  const { numRuns: seeds, seed } = propertyParameters(50)
  const from = performance.now()
  const { events, crashes } = await simulate({ machine: () => new Puts(), commands, members, seeds, seed })
  const perSecond = Math.round((events / (performance.now() - from)) * 1000)
  process.stdout.write(`${members} members: ${events} events (${perSecond} per second), ${crashes} crashes\n`)
  expect(crashes).toBeGreaterThan(0)
})
