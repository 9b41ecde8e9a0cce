import assert from 'node:assert/strict'
import { describe, test } from 'vitest'
import { CompactedError, LogGapError } from '../../../src/base/index.ts'
import * as cursors from '../../../src/storage/log/cursor.ts'
import { thrownBy } from '../../support/thrown-by.ts'

describe('isValidCursor()', () => {
  test('accepts the empty cursor', () => {
    assert.ok(cursors.isValidCursor(cursors.emptyCursor))
  })

  test('accepts a floor outside the range of entries', () => {
    assert.ok(cursors.isValidCursor({ first: 3, denseFrom: 4, end: 5, floor: 0 }))
    assert.ok(cursors.isValidCursor({ first: 3, denseFrom: 4, end: 5, floor: Number.MAX_SAFE_INTEGER }))
  })

  test.each([
    ['first below 0', { first: -1, denseFrom: 0, end: 0, floor: 0 }],
    ['denseFrom below first', { first: 2, denseFrom: 1, end: 3, floor: 0 }],
    ['end below denseFrom', { first: 0, denseFrom: 4, end: 3, floor: 0 }],
    ['a floor below 0', { first: 0, denseFrom: 0, end: 0, floor: -1 }],
    ['a fraction', { first: 0, denseFrom: 0, end: 0.5, floor: 0 }],
    ['an unsafe integer', { first: 0, denseFrom: 0, end: 2 ** 53, floor: 0 }],
    ['NaN', { first: 0, denseFrom: 0, end: Number.NaN, floor: 0 }],
  ])('rejects %s', (_, cursor) => {
    assert.equal(cursors.isValidCursor(cursor), false)
  })
})

test('cursorsEqual() compares all four fields', () => {
  const cursor = { first: 1, denseFrom: 2, end: 3, floor: 4 }
  assert.ok(cursors.cursorsEqual(cursor, { ...cursor }))
  for (const name of ['first', 'denseFrom', 'end', 'floor'] as const) {
    assert.equal(cursors.cursorsEqual(cursor, { ...cursor, [name]: 9 }), false, name)
  }
})

test('appending after the floor is raised past the end leaves a hole', () => {
  const populated = cursors.afterAppend(cursors.emptyCursor, 3)
  const jumped = cursors.afterAppend(cursors.afterSetCompactedIndex(populated, 7), 2)
  assert.deepEqual(jumped, { first: 0, denseFrom: 7, end: 9, floor: 7 })
})

test('lowering the floor lowers nextIndex, so an acceptor never claims entries it did not store', () => {
  const populated = cursors.afterAppend(cursors.emptyCursor, 3)
  const rolledBack = cursors.afterSetCompactedIndex(cursors.afterSetCompactedIndex(populated, 10), 0)
  assert.equal(cursors.nextIndex(rolledBack), 3)
})

test('replacing a suffix below the floor throws CompactedError with the bounds', () => {
  const cursor = cursors.afterSetCompactedIndex(
    cursors.afterTrim(cursors.afterAppend(cursors.emptyCursor, 6), 2),
    4,
  )
  const error = thrownBy(() => cursors.afterReplaceSuffix(cursor, 3, 1))
  assert.ok(error instanceof CompactedError)
  assert.deepEqual([error.index, error.firstIndex, error.compactedIndex], [3, 2, 4])
})

test('replacing a suffix beyond the end throws LogGapError with nextIndex', () => {
  const error = thrownBy(() => cursors.afterReplaceSuffix(cursors.afterAppend(cursors.emptyCursor, 2), 3, 1))
  assert.ok(error instanceof LogGapError)
  assert.deepEqual([error.index, error.nextIndex], [3, 2])
})

test('replacing a suffix from inside a hole lowers denseFrom', () => {
  const holed = cursors.afterAppend(
    cursors.afterSetCompactedIndex(cursors.afterAppend(cursors.emptyCursor, 3), 7),
    2,
  )
  const replaced = cursors.afterReplaceSuffix(cursors.afterSetCompactedIndex(holed, 0), 5, 1)
  assert.deepEqual(replaced, { first: 0, denseFrom: 5, end: 6, floor: 0 })
})
