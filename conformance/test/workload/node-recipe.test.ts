/** This recipe is among the unit tests, because they run on every supported version of Node. */

import { expect, test } from 'vitest'
import { needs } from '../../../test/support/needs.ts'
import { runRecipe } from './recipes.ts'

test.each([
  { variant: 'passes', change: undefined, expected: 0 },
  { variant: 'fails without its sync', change: ['await log.datasync()', ''] as const, expected: 1 },
])('the Node recipe $variant', ({ change, expected }) => {
  needs('strace')
  const { status, output } = runRecipe('A Node program', 0.05, change)
  expect(status, output).toBe(expected)
})
