import { execFile } from 'node:child_process'
import { expect, test, vi } from 'vitest'
import { plantedBugs } from './planted-bugs.ts'

// Each bug keeps one core busy in a process of its own.
vi.setConfig({ maxConcurrency: 2 })

test.concurrent.for(Object.entries(plantedBugs))(
  'the generated tests find: %s',
  async ([bug, [[file, name]]], { annotate }) => {
    const { HOLDFAST_TEST_REPORT: _, ...inherited } = process.env
    const env = { ...inherited, HOLDFAST_BUG: bug, HOLDFAST_RUNS: '2000', NO_COLOR: '1' }
    const args = ['node_modules/vitest/vitest.mjs', 'run', `test/model/${file}.model.ts`, '-t', name]
    const output = await new Promise<string>((resolve) =>
      execFile(process.execPath, args, { env }, (_, stdout, stderr) => resolve(stdout + stderr)),
    )
    // Any other failure, such as a bug that no longer applies, does not count.
    const failure = /Property failed after \d+ tests/
    expect(output).toMatch(failure)
    await annotate(`${failure.exec(output)}, ${/tests [\d.]+m?s/.exec(output)}`)
  },
)
