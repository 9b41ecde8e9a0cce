import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { test } from 'vitest'
import { type EntryRecord, RecordIndex } from '../../../src/storage/log/shared/record-index.ts'
import { propertyParameters } from '../../support/property-parameters.ts'

const step = fc.tuple(
  fc.constantFrom('push', 'push', 'trim', 'truncate', 'copy'),
  fc.constantFrom(1, 2, 63, 64, 65, 200),
)

test('the index of records matches an array, across its blocks and at any log index', async () => {
  const property = fc.property(
    fc.constantFrom(0, 2 ** 32 - 100, 2 ** 53 - 10_000),
    fc.array(step),
    (first, steps) => {
      const [index, expected] = [new RecordIndex(), [] as EntryRecord[]]
      for (const [sequence, [action, count]] of steps.entries()) {
        if (action === 'trim') index.removeBefore(index.firstRow + expected.splice(0, count).length)
        if (action === 'truncate') for (const _ of expected.splice(-count)) index.removeLast()
        for (let offset = 0; offset < count && (action === 'push' || action === 'copy'); offset++) {
          const at = action === 'push' ? expected.length : offset
          // Each record is followed by a hole.
          const from = (expected[0]?.from ?? first) + 3 * at
          expected[at] = { from, to: from + 2, sequence, offset, bytes: 2 ** 30, liveBytes: count }
          index.push(expected[at])
        }
        if (action === 'copy') index.keepNewestCopies()
        assert.equal(index.endRow - index.firstRow, expected.length)
        for (const [at, record] of expected.entries()) {
          const row = index.firstRow + at
          assert.deepEqual(index.get(row), record)
          assert.deepEqual(
            [-1, 0, 1, 2].map((offset) => index.find(record.from + offset)),
            [undefined, row, row, undefined],
          )
        }
      }
    },
  )
  await fc.assert(property, propertyParameters(30))
})
