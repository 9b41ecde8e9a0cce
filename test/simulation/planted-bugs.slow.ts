import { expect } from 'vitest'
import { engineTest } from '../engines/engine-test.ts'
import { clusterBugs } from './planted-bugs.ts'
import { runSimulationScript } from './run-script.ts'

engineTest.for(Object.entries(clusterBugs))(
  'the simulation finds: %s',
  async ([, { edits, violation, search }], { annotate }) => {
    const options = Object.entries({ machine: 'memory', seeds: 500, ...search })
    const output = await runSimulationScript(
      ['--bail', ...options.map(([name, value]) => `--${name}=${value}`)],
      edits,
    )
    const [failure = ''] = /Simulation failed.*/.exec(output) ?? []
    expect(failure, output).toMatch(violation)
    await annotate(failure)
  },
)
