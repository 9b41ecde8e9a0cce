import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { runWithEdits } from '../../support/mutation.ts'
import { acceptorBugs } from './planted-bugs.ts'

const script = fileURLToPath(new URL('./find-bug.ts', import.meta.url))
/** The seeds are fixed, and a search ends with its first failure. */
const maxHistories = '150'

test('the search finds nothing without a planted bug', async () => {
  expect(await runWithEdits(script, [maxHistories])).toBe('Found nothing\n')
})

test.for(Object.entries(acceptorBugs))('the search finds: %s', async ([, edit], { annotate }) => {
  const output = await runWithEdits(script, [maxHistories], [edit])
  expect(output).toMatch(/^Found by /)
  await annotate(output)
})
