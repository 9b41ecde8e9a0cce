import { ClosedError } from 'holdfast'
import { expect, test } from 'vitest'
import { isUnavailable } from '../../src/simulation/clients.ts'

test.each([
  ['store', false],
  ['replica', true],
  ['member', true],
] as const)('a closed %s counts as unavailability: %s', (kind, counts) => {
  expect(isUnavailable(new ClosedError(kind, 'a'))).toBe(counts)
})
