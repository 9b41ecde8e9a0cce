/** Longer histories than those of `acceptor.model.ts`, which must reach every rare state. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { assertReaching, propertyParameters } from '../../support/property-parameters.ts'
import { histories, runHistory } from './history.ts'
import { type RareState, rareStates } from './node.ts'
import { runScenario, scenarios } from './scenarios.ts'

test.each([
  [3, 40],
  [5, 20],
] as const)('%d acceptors agree, and catch up once the faults end', async (size, runs) => {
  const reached = new Set<RareState>()
  const property = fc.property(histories(size), async (history) => void (await runHistory(history, reached)))
  await assertReaching(property, propertyParameters(runs), () =>
    rareStates.filter((state) => !reached.has(state)),
  )
})

test('a long history replays exactly', async () => {
  const property = fc.property(histories(3), async (history) => {
    expect(await runHistory(history, new Set())).toBe(await runHistory(history, new Set()))
  })
  await fc.assert(property, propertyParameters(5))
})

test.for(Object.entries(scenarios))('in a shared journal, %s', ([, scenario]) => runScenario(scenario, true))
