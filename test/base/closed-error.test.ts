import { expect, test, vi } from 'vitest'
import { ClosedError, InvalidArgumentError, reportFailure } from '../../src/base/index.ts'

test.each([
  ['store', false],
  ['replica', true],
  ['member', true],
] as const)('a closed %s counts as a failure: %s', (kind, counts) => {
  const [error, onFailure] = [new ClosedError(kind, 'a'), vi.fn()]
  reportFailure({ onFailure }, { log: 'a', store: 'log', operation: 'read', error })
  expect(onFailure).toHaveBeenCalledTimes(counts ? 1 : 0)
})

test('has the reason of its cause', () => {
  const cause = new InvalidArgumentError('id', 'Invalid id')
  expect(new ClosedError('member', 1, { cause })).toMatchObject({ reason: 'invalid', cause })
  expect(new ClosedError('member', 1).reason).toBe('other')
})
