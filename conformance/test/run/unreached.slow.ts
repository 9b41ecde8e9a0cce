/** Checks that a pass names exactly those operations on files that the store never made. */
import { expect, test } from 'vitest'
import { testSeed } from '../../../test/support/property-parameters.ts'
import { crashTest } from '../support/command.ts'
import { recorders } from '../support/find.ts'

function listUnreached(store: string, ...args: string[]): string[] | null {
  const adapter = new URL(`../stores/planted-${store}`, import.meta.url).href
  const { output } = crashTest([adapter, '--effort=0.01', `--seed=${Math.abs(testSeed)}`, ...args])
  return output.match(/(?<=^note .* the store never ).*?(?= a file)/gm)
}

test.each(recorders)('%s sees each operation', (recorder) => {
  expect(listUnreached('fragile.mjs', '--fault=power-loss', `--recorder=${recorder}`)).toBeNull()
})

test.each(recorders)('%s does not count what a store does to open and close', (recorder) => {
  expect(
    listUnreached('lifecycle.mjs?with=pid-file', '--fault=power-loss', `--recorder=${recorder}`),
  ).toEqual(['deleted or truncated'])
})

test('a store that compacts by renaming is not told to compact', () => {
  const adapter = new URL('../stores/planted-compaction.mjs', import.meta.url).href
  const { output } = crashTest([adapter, '--fault=power-loss', '--effort=0.02'])
  expect(output).toMatch(
    /never deleted or truncated a file\. If it has code for that, the code was not tested: add truncate to the adapter$/m,
  )
})

test('all tests of a run share one note', () => {
  expect(listUnreached('lifecycle.mjs')).toEqual(['deleted or truncated'])
})

test('a run with a new finding has no note', () => {
  expect(listUnreached('json.mjs?with=lazy-file', '--fault=power-loss')).toBeNull()
})
