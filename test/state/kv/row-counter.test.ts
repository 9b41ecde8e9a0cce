import { expect, test } from 'vitest'
import { RowCounter } from '../../../src/state/kv/commands/row-counter.ts'
import { emptyCounts } from '../../../src/state/kv/commands/values.ts'

function countRows(...expiries: number[]): RowCounter {
  const counter = new RowCounter(emptyCounts)
  for (const [at, expireAt] of expiries.entries())
    counter.add({
      key: Uint8Array.of(at),
      value: Uint8Array.of(),
      createRevision: at + 1,
      modRevision: at + 1,
      expireAt,
    })
  return counter
}

test('notices two outdated rows, of which one was touched to expire later and the other sooner', () => {
  expect(countRows(1000, 2000).findMismatch(countRows(1100, 1900))).toMatch('outdated')
})
