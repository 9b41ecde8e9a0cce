/**
 * Acceptors with appliers on simulated disks, under every fault of messages, disks and processes. `oracle.ts`
 * and `node.ts` have the checks, and `history.ts` the faults.
 */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { propertyParameters } from '../../support/property-parameters.ts'
import { histories, runHistory } from './history.ts'
import { runScenario, scenarios } from './scenarios.ts'

test.each([3, 5] as const)('%d acceptors agree, and a history replays exactly', async (size) => {
  const property = fc.property(histories(size, 60), async (history) => {
    expect(await runHistory(history, new Set())).toBe(await runHistory(history, new Set()))
  })
  await fc.assert(property, propertyParameters(2))
})

test.for(Object.entries(scenarios))('%s', ([, scenario]) => runScenario(scenario))
