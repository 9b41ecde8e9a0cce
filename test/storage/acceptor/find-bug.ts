/**
 * Runs the scenarios, and then the given number of histories, on the built package. Prints the first failure.
 */
import { AssertionError } from 'node:assert'
import * as fc from 'fast-check'
import { HoldfastError } from 'holdfast'
import { histories, runHistory } from './history.ts'
import { runScenario, scenarios } from './scenarios.ts'

const trials = [
  ...Object.entries(scenarios).map(([name, scenario]) => [`"${name}"`, () => runScenario(scenario)] as const),
  ...Array.from({ length: Number(process.argv[2]) }, (_, seed) => {
    const run = async () => {
      for (const history of await fc.sample(histories(seed % 3 === 2 ? 5 : 3), { seed, numRuns: 1 }))
        await runHistory(history, new Set())
    }
    return [`history ${seed}`, run] as const
  }),
]

async function search(): Promise<string> {
  for (const [name, run] of trials)
    try {
      await run()
    } catch (error) {
      // Any other error comes from a planted bug that no longer fits its file.
      if (!(error instanceof AssertionError || error instanceof HoldfastError)) throw error
      return `Found by ${name}: ${error.message}`
    }
  return 'Found nothing'
}

// The calls of a cluster that has failed may never end.
process.stdout.write(`${await search()}\n`, () => process.exit())
