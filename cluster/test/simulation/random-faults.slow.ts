/** Runs consecutive seeds from HOLDFAST_SEED, on the in-memory, on-disk and key-value machines in turn. */
import { expect } from 'vitest'
import { propertyParameters, testSeed } from '../../../test/support/property-parameters.ts'
import { isFullRun } from '../../../test/support/repetitions.ts'
import { forEachProtocol } from '../engines/engine-test.ts'
import { runSimulationScript } from './run-script.ts'

const maxBatches = 8
const alwaysZero = { raft: ['failures', 'catchUps'], paxos: ['failures'] }

forEachProtocol((protocol, test) => {
  test('clusters stay safe and live under random faults', async () => {
    const { numRuns, seed } = propertyParameters(6)
    const output = await runSimulationScript([
      `--protocol=${protocol}`,
      `--seed=${seed >>> 0}`,
      `--seeds=${numRuns}`,
    ])
    expect(output).toContain('failures: 0,')
  })

  if (isFullRun)
    test('clusters stay safe and live until every kind of event has occurred', async () => {
      const { numRuns, seed } = propertyParameters(24)
      let uncovered: readonly string[] | undefined
      // Continue until every kind of event has occurred, because one batch may miss a rare kind.
      for (let batch = 0; batch < maxBatches && uncovered?.length !== 0; batch++) {
        const first = (seed >>> 0) + batch * numRuns
        const output = await runSimulationScript([
          `--protocol=${protocol}`,
          `--seed=${first}`,
          `--seeds=${numRuns}`,
        ])
        expect(output).toContain('failures: 0,')
        const zeros = (output.match(/\w+(?=: 0,)/g) ?? []).filter(
          (name) => !alwaysZero[protocol].includes(name),
        )
        uncovered = zeros.filter((name) => uncovered?.includes(name) ?? true)
      }
      expect(uncovered).toEqual([])
    })

  if (protocol === 'raft')
    test('the operator stops a damaged member whose removal no majority can confirm', async () => {
      // Bits flip in member 2, and then members 2 and 3 are removed. Only member 1 is left to tell member 2.
      expect(await runSimulationScript(['--seed=925405353', '--seeds=1'])).toContain('failures: 0,')
    })

  test('a seed takes the same course every time', async () => {
    const output = await runSimulationScript([
      `--protocol=${protocol}`,
      `--seed=${testSeed >>> 0}`,
      '--seeds=3',
      '--twice',
    ])
    expect(output).toContain('failures: 0,')
  })
})
