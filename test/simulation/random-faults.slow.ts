/** Runs HOLDFAST_RUNS seeds from HOLDFAST_SEED, on the in-memory, on-disk and key-value machines in turn. */
import { expect } from 'vitest'
import { engineTest } from '../engines/engine-test.ts'
import { propertyParameters } from '../property-parameters.ts'
import { runSimulationScript } from './run-script.ts'

engineTest('clusters stay safe and live under random faults', async () => {
  const { numRuns, seed } = propertyParameters(24)
  const output = await runSimulationScript([`--seed=${seed >>> 0}`, `--seeds=${numRuns}`])
  expect(output).toContain('failures: 0,')
  // Every other total must be positive, or the runs have not covered that kind of event.
  expect(output.match(/\w+: 0,/g)).toEqual(['failures: 0,'])
})

engineTest('a seed takes the same course every time', async () => {
  expect(await runSimulationScript(['--seed=1000', '--seeds=3', '--twice'])).toContain('failures: 0,')
})

engineTest('a membership change that commits after its timeout is not a violation', async () => {
  expect(await runSimulationScript(['--seed=4722', '--seeds=1'])).toContain('failures: 0,')
})

engineTest('a client that retries at members that were never added is not a violation', async () => {
  expect(await runSimulationScript(['--seed=3675', '--seeds=1'])).toContain('failures: 0,')
})
