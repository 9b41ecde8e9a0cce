/** This recipe is among the unit tests, because they run on every supported version of Node. */
import { expect, test } from 'vitest'
import { isStraceMissing } from '../support/strace.ts'
import { runRecipe } from './recipes.ts'

test.skipIf(isStraceMissing).each([
  { variant: 'passes', change: undefined, expected: 0 },
  { variant: 'fails without its sync', change: ['await log.datasync()', ''] as const, expected: 1 },
])('the Node recipe $variant', ({ change, expected }) => {
  const { status, output } = runRecipe('A Node program', 0.05, change)
  expect(status, output).toBe(expected)
})
