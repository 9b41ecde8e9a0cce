import assert from 'node:assert/strict'
import fc from 'fast-check'
import { test } from 'vitest'
import { CompactedError, LogGapError } from '../../../src/base/index.ts'
import type { Cursor } from '../../../src/storage/log/cursor.ts'
import * as cursors from '../../../src/storage/log/cursor.ts'
import { propertyParameters } from '../../support/property-parameters.ts'

type Move =
  | { readonly kind: 'append'; readonly count: number }
  | { readonly kind: 'replaceSuffix'; readonly from: number; readonly count: number }
  | { readonly kind: 'trim'; readonly upTo: number }
  | { readonly kind: 'setCompactedIndex'; readonly index: number }

const plain = { noNullPrototype: true } as const
const index = fc.oneof({ weight: 9, arbitrary: fc.nat({ max: 12 }) }, { weight: 1, arbitrary: fc.nat() })
const count = fc.nat({ max: 4 })
const move: fc.Arbitrary<Move> = fc.oneof(
  fc.record({ kind: fc.constant('append' as const), count }, plain),
  fc.record({ kind: fc.constant('replaceSuffix' as const), from: index, count }, plain),
  fc.record({ kind: fc.constant('trim' as const), upTo: index }, plain),
  fc.record({ kind: fc.constant('compact' as const), index }, plain),
)

function applyMove(cursor: Cursor, operation: Move): Cursor {
  switch (operation.kind) {
    case 'append':
      return cursors.afterAppend(cursor, operation.count)
    case 'replaceSuffix':
      return cursors.afterReplaceSuffix(cursor, operation.from, operation.count)
    case 'trim':
      return cursors.afterTrim(cursor, operation.upTo)
    case 'compact':
      return cursors.afterSetCompactedIndex(cursor, operation.index)
    default:
      return operation satisfies never
  }
}

/** Generates reachable cursors by applying random moves to the empty one, skipping rejected moves. */
const reachable: fc.Arbitrary<Cursor> = fc.array(move, { maxLength: 12, size: 'max' }).map((moves) =>
  moves.reduce((cursor, operation) => {
    try {
      return applyMove(cursor, operation)
    } catch {
      return cursor
    }
  }, cursors.emptyCursor),
)

function property<Args extends [unknown, ...unknown[]]>(
  name: string,
  ...args: [...{ [K in keyof Args]: fc.Arbitrary<Args[K]> }, (...args: Args) => void]
): void {
  test(name, () => {
    const check = args.pop() as (...args: Args) => void
    const arbitraries = args as unknown as [fc.Arbitrary<unknown>]
    fc.assert(
      fc.property(fc.tuple(...arbitraries), (values) => check(...(values as unknown as Args))),
      propertyParameters(200),
    )
  })
}

property<[Cursor, Move]>(
  'every move preserves the cursor invariants',
  reachable,
  move,
  (cursor, operation) => {
    assert.ok(cursors.isValidCursor(cursor))
    let after: Cursor
    try {
      after = applyMove(cursor, operation)
    } catch (error) {
      assert.ok(error instanceof CompactedError || error instanceof LogGapError, String(error))
      return
    }
    assert.ok(cursors.isValidCursor(after), JSON.stringify(after))
    assert.ok(cursors.firstIndex(after) <= cursors.nextIndex(after), 'firstIndex <= nextIndex')
    assert.ok(cursors.compactedIndex(after) <= cursors.nextIndex(after), 'compactedIndex <= nextIndex')
  },
)

property<[Cursor, number]>(
  'append advances nextIndex by its count and leaves the other indexes unchanged',
  reachable,
  count,
  (cursor, n) => {
    const after = cursors.afterAppend(cursor, n)
    assert.equal(cursors.nextIndex(after), cursors.nextIndex(cursor) + n)
    assert.equal(cursors.compactedIndex(after), cursors.compactedIndex(cursor))
    assert.equal(cursors.firstIndex(after), cursors.firstIndex(cursor))
  },
)

property<[Cursor, number]>(
  'append starts a new dense range if the log is empty or the floor is past its end',
  reachable,
  fc.integer({ min: 1, max: 4 }),
  (cursor, n) => {
    const after = cursors.afterAppend(cursor, n)
    const hasEntries = cursor.first < cursor.end
    const jumps = cursors.nextIndex(cursor) > cursor.end
    assert.equal(after.denseFrom, hasEntries && !jumps ? cursor.denseFrom : cursors.nextIndex(cursor))
    assert.equal(after.first, hasEntries ? cursor.first : cursors.nextIndex(cursor))
  },
)

property<[Cursor, number]>('trim moves neither nextIndex nor the floor', reachable, index, (cursor, upTo) => {
  const after = cursors.afterTrim(cursor, upTo)
  assert.equal(cursors.nextIndex(after), cursors.nextIndex(cursor))
  assert.equal(cursors.compactedIndex(after), cursors.compactedIndex(cursor))
})

property<[Cursor, number]>(
  'trim advances firstIndex to its argument, clamped to the bounds of the log',
  reachable,
  index,
  (cursor, upTo) => {
    const after = cursors.afterTrim(cursor, upTo)
    const isEmpty = cursor.first === cursor.end
    const expected = isEmpty || upTo >= cursor.end ? cursors.nextIndex(cursor) : Math.max(cursor.first, upTo)
    assert.equal(cursors.firstIndex(after), expected)
    assert.ok(cursors.firstIndex(after) >= cursors.firstIndex(cursor))
  },
)

property<[Cursor, number]>('trim is idempotent', reachable, index, (cursor, upTo) => {
  const once = cursors.afterTrim(cursor, upTo)
  assert.ok(cursors.cursorsEqual(cursors.afterTrim(once, upTo), once))
})

property<[Cursor, number, number]>(
  'replaceSuffix sets nextIndex to from + count, or rejects an index out of range',
  reachable,
  index,
  count,
  (cursor, from, n) => {
    const first = cursors.firstIndex(cursor)
    const next = cursors.nextIndex(cursor)
    const replace = () => cursors.afterReplaceSuffix(cursor, from, n)
    if (from < first || from < cursor.floor) assert.throws(replace, CompactedError)
    else if (from > next && n > 0) assert.throws(replace, LogGapError)
    else if (from > next)
      assert.ok(cursors.cursorsEqual(replace(), cursor), 'an empty replacement beyond the end is a no-op')
    else assert.equal(cursors.nextIndex(replace()), from + n)
  },
)

property<[Cursor, number, number]>(
  'replaceSuffix moves neither the floor nor firstIndex',
  reachable,
  index,
  count,
  (cursor, from, n) => {
    let after: Cursor
    try {
      after = cursors.afterReplaceSuffix(cursor, from, n)
    } catch {
      return
    }
    assert.equal(after.floor, cursor.floor)
    assert.equal(cursors.firstIndex(after), cursors.firstIndex(cursor))
  },
)

property<[Cursor, number]>(
  'replaceSuffix at nextIndex is equivalent to append',
  reachable,
  count,
  (cursor, n) => {
    assert.ok(
      cursors.cursorsEqual(
        cursors.afterReplaceSuffix(cursor, cursors.nextIndex(cursor), n),
        cursors.afterAppend(cursor, n),
      ),
    )
  },
)

property<[Cursor, number, number]>(
  'restoring the floor restores the cursor',
  reachable,
  index,
  index,
  (cursor, raised, between) => {
    const back = cursors.afterSetCompactedIndex(
      cursors.afterSetCompactedIndex(cursors.afterSetCompactedIndex(cursor, raised), between),
      cursor.floor,
    )
    assert.ok(cursors.cursorsEqual(back, cursor), JSON.stringify(back))
  },
)

property<[Cursor, number]>(
  'nextIndex after compact is the floor or the end of the entries, whichever is higher',
  reachable,
  index,
  (cursor, floor) => {
    const after = cursors.afterSetCompactedIndex(cursor, floor)
    assert.equal(cursors.compactedIndex(after), floor)
    assert.equal(cursors.nextIndex(after), Math.max(cursor.end, floor))
  },
)

property<[Cursor, number]>(
  'compact does not change the range of entries',
  reachable,
  index,
  (cursor, floor) => {
    const after = cursors.afterSetCompactedIndex(cursor, floor)
    assert.deepEqual([after.first, after.denseFrom, after.end], [cursor.first, cursor.denseFrom, cursor.end])
  },
)

property<[Cursor]>(
  'append continues at nextIndex after the entire log is trimmed and compacted',
  reachable,
  (cursor) => {
    const next = cursors.nextIndex(cursor)
    const after = cursors.afterAppend(
      cursors.afterSetCompactedIndex(cursors.afterTrim(cursor, next), next),
      1,
    )
    assert.deepEqual([cursors.firstIndex(after), cursors.nextIndex(after)], [next, next + 1])
  },
)

property<[Cursor, Move]>('a move does not mutate its input', reachable, move, (cursor, operation) => {
  const before = { ...cursor }
  try {
    applyMove(Object.freeze(cursor), operation)
  } catch (error) {
    assert.ok(error instanceof CompactedError || error instanceof LogGapError, String(error))
  }
  assert.deepEqual(cursor, before)
})
