import assert from 'node:assert/strict'
import { describe, test } from 'vitest'
import { CompactedError, LogGapError } from '../../../src/base/index.ts'
import * as logBounds from '../../../src/storage/log/bounds.ts'
import { thrownBy } from '../../support/thrown-by.ts'

describe('isValidBounds()', () => {
  test('accepts the empty bounds', () => {
    assert.ok(logBounds.isValidBounds(logBounds.emptyBounds))
  })

  test('accepts a floor outside the range of entries', () => {
    assert.ok(logBounds.isValidBounds({ first: 3, denseFrom: 4, end: 5, floor: 0 }))
    assert.ok(logBounds.isValidBounds({ first: 3, denseFrom: 4, end: 5, floor: Number.MAX_SAFE_INTEGER }))
  })

  test.each([
    ['first below 0', { first: -1, denseFrom: 0, end: 0, floor: 0 }],
    ['denseFrom below first', { first: 2, denseFrom: 1, end: 3, floor: 0 }],
    ['end below denseFrom', { first: 0, denseFrom: 4, end: 3, floor: 0 }],
    ['a floor below 0', { first: 0, denseFrom: 0, end: 0, floor: -1 }],
    ['a fraction', { first: 0, denseFrom: 0, end: 0.5, floor: 0 }],
    ['an unsafe integer', { first: 0, denseFrom: 0, end: 2 ** 53, floor: 0 }],
    ['NaN', { first: 0, denseFrom: 0, end: Number.NaN, floor: 0 }],
  ])('rejects %s', (_, bounds) => {
    assert.equal(logBounds.isValidBounds(bounds), false)
  })
})

test('boundsEqual() compares all four fields', () => {
  const bounds = { first: 1, denseFrom: 2, end: 3, floor: 4 }
  assert.ok(logBounds.boundsEqual(bounds, { ...bounds }))
  for (const name of ['first', 'denseFrom', 'end', 'floor'] as const) {
    assert.equal(logBounds.boundsEqual(bounds, { ...bounds, [name]: 9 }), false, name)
  }
})

test('appending after the floor is raised past the end leaves a hole', () => {
  const populated = logBounds.afterAppend(logBounds.emptyBounds, 3)
  const jumped = logBounds.afterAppend(logBounds.afterSetCompactedIndex(populated, 7), 2)
  assert.deepEqual(jumped, { first: 0, denseFrom: 7, end: 9, floor: 7 })
})

test('lowering the floor lowers nextIndex, so an acceptor never claims entries it did not store', () => {
  const populated = logBounds.afterAppend(logBounds.emptyBounds, 3)
  const rolledBack = logBounds.afterSetCompactedIndex(logBounds.afterSetCompactedIndex(populated, 10), 0)
  assert.equal(logBounds.nextIndex(rolledBack), 3)
})

test('replacing a suffix below the floor throws CompactedError with the bounds', () => {
  const bounds = logBounds.afterSetCompactedIndex(
    logBounds.afterTrim(logBounds.afterAppend(logBounds.emptyBounds, 6), 2),
    4,
  )
  const error = thrownBy(() => logBounds.afterReplaceSuffix(bounds, 3, 1))
  assert.ok(error instanceof CompactedError)
  assert.deepEqual([error.index, error.firstIndex, error.compactedIndex], [3, 2, 4])
})

test('replacing a suffix beyond the end throws LogGapError with nextIndex', () => {
  const error = thrownBy(() =>
    logBounds.afterReplaceSuffix(logBounds.afterAppend(logBounds.emptyBounds, 2), 3, 1),
  )
  assert.ok(error instanceof LogGapError)
  assert.deepEqual([error.index, error.nextIndex], [3, 2])
})

test('replacing a suffix from inside a hole lowers denseFrom', () => {
  const holed = logBounds.afterAppend(
    logBounds.afterSetCompactedIndex(logBounds.afterAppend(logBounds.emptyBounds, 3), 7),
    2,
  )
  const replaced = logBounds.afterReplaceSuffix(logBounds.afterSetCompactedIndex(holed, 0), 5, 1)
  assert.deepEqual(replaced, { first: 0, denseFrom: 5, end: 6, floor: 0 })
})
