import { expect } from 'vitest'
import { forEachProtocol } from '../engines/engine-test.ts'
import { clusterBugs } from './planted-bugs.ts'
import { runSimulationScript } from './run-script.ts'

forEachProtocol((protocol, test) => {
  const bugs = Object.entries(clusterBugs).filter(
    ([, { search }]) => (search.protocol ?? 'raft') === protocol,
  )

  test.for(bugs)('the simulation finds: %s', async ([, { edits, violation, search }], { annotate }) => {
    const options = Object.entries({ machine: 'memory', seeds: 500, ...search })
    const output = await runSimulationScript(
      ['--bail', ...options.map(([name, value]) => `--${name}=${value}`)],
      edits,
    )
    const [failure = ''] = /Simulation failed.*/.exec(output) ?? []
    expect(failure, output).toMatch(violation)
    await annotate(failure)
  })
})
