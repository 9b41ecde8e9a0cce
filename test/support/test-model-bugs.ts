/** Checks that the model tests find each planted bug with their default seed and effort. */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { posix } from 'node:path'
import { expect, test } from 'vitest'
import type { ModelBugs } from './model-bugs.ts'

const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('HOLDFAST_'))

export function runTests(filters: readonly string[], bug?: string): Promise<string> {
  const env = { ...Object.fromEntries(inherited), HOLDFAST_BUG: bug, HOLDFAST_FULL: '1', NO_COLOR: '1' }
  const args = ['node_modules/vitest/vitest.mjs', 'run', '--project=!full', ...filters]
  return new Promise((resolve) =>
    execFile(process.execPath, args, { env }, (_, stdout, stderr) => resolve(stdout + stderr)),
  )
}

/** @param folder The folder of the models. */
export function testModelBugs(folder: string, plantedBugs: ModelBugs): void {
  test('the model tests pass without a planted bug', async () => {
    expect(await runTests([folder])).toMatch(/Test Files +\d+ passed \(/)
  })

  test.for(Object.entries(plantedBugs))('a model finds: %s', async ([bug, [[file, name]]], { annotate }) => {
    const stem = posix.join(folder, file)
    const path = [`${stem}.model.ts`, `${stem}.property.ts`].find(existsSync) ?? `${stem}.model.slow.ts`
    const output = await runTests([path, '-t', name], bug)
    // Any other failure, such as a bug that no longer applies, does not count.
    const failure = /Property failed after \d+ tests/
    const search = `HOLDFAST_BUG='${bug}' HOLDFAST_EFFORT=200 npx vitest run ${path} -t '${name}'`
    expect(output, `Store the history that this command finds: ${search}`).toMatch(failure)
    expect(output).not.toMatch(/ReferenceError|is not a function|is not defined|every fault has met/)
    await annotate(`${failure.exec(output)}`)
  })
}
