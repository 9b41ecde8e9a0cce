import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { test } from 'vitest'
import { CompactedError, LogGapError } from '../../../src/base/index.ts'
import type { LogBounds } from '../../../src/storage/log/bounds.ts'
import * as logBounds from '../../../src/storage/log/bounds.ts'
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
  fc.record({ kind: fc.constant('setCompactedIndex' as const), index }, plain),
)

function applyMove(bounds: LogBounds, operation: Move): LogBounds {
  switch (operation.kind) {
    case 'append':
      return logBounds.afterAppend(bounds, operation.count)
    case 'replaceSuffix':
      return logBounds.afterReplaceSuffix(bounds, operation.from, operation.count)
    case 'trim':
      return logBounds.afterTrim(bounds, operation.upTo)
    case 'setCompactedIndex':
      return logBounds.afterSetCompactedIndex(bounds, operation.index)
    default:
      return operation satisfies never
  }
}

/** Generates reachable bounds by applying random moves to the empty ones, skipping rejected moves. */
const reachable: fc.Arbitrary<LogBounds> = fc.array(move, { maxLength: 12, size: 'max' }).map((moves) =>
  moves.reduce((bounds, operation) => {
    try {
      return applyMove(bounds, operation)
    } catch {
      return bounds
    }
  }, logBounds.emptyBounds),
)

function property<Args extends [unknown, ...unknown[]]>(
  name: string,
  ...args: [...{ [K in keyof Args]: fc.Arbitrary<Args[K]> }, (...args: Args) => void]
): void {
  test(name, async () => {
    const check = args.pop() as (...args: Args) => void
    const arbitraries = args as unknown as [fc.Arbitrary<unknown>]
    await fc.assert(
      fc.property(fc.tuple(...arbitraries), (values) => check(...(values as unknown as Args))),
      propertyParameters(200),
    )
  })
}

property<[LogBounds, Move]>(
  'every move preserves the invariants of the bounds',
  reachable,
  move,
  (bounds, operation) => {
    assert.ok(logBounds.isValidBounds(bounds))
    let after: LogBounds
    try {
      after = applyMove(bounds, operation)
    } catch (error) {
      assert.ok(error instanceof CompactedError || error instanceof LogGapError, String(error))
      return
    }
    assert.ok(logBounds.isValidBounds(after), JSON.stringify(after))
    assert.ok(logBounds.firstIndex(after) <= logBounds.nextIndex(after), 'firstIndex <= nextIndex')
    assert.ok(logBounds.compactedIndex(after) <= logBounds.nextIndex(after), 'compactedIndex <= nextIndex')
  },
)

property<[LogBounds, number]>(
  'append advances nextIndex by its count and leaves the other indexes unchanged',
  reachable,
  count,
  (bounds, n) => {
    const after = logBounds.afterAppend(bounds, n)
    assert.equal(logBounds.nextIndex(after), logBounds.nextIndex(bounds) + n)
    assert.equal(logBounds.compactedIndex(after), logBounds.compactedIndex(bounds))
    assert.equal(logBounds.firstIndex(after), logBounds.firstIndex(bounds))
  },
)

property<[LogBounds, number]>(
  'append starts a new dense range if the log is empty or the floor is past its end',
  reachable,
  fc.integer({ min: 1, max: 4 }),
  (bounds, n) => {
    const after = logBounds.afterAppend(bounds, n)
    const hasEntries = bounds.first < bounds.end
    const jumps = logBounds.nextIndex(bounds) > bounds.end
    assert.equal(after.denseFrom, hasEntries && !jumps ? bounds.denseFrom : logBounds.nextIndex(bounds))
    assert.equal(after.first, hasEntries ? bounds.first : logBounds.nextIndex(bounds))
  },
)

property<[LogBounds, number]>(
  'trim moves neither nextIndex nor the floor',
  reachable,
  index,
  (bounds, upTo) => {
    const after = logBounds.afterTrim(bounds, upTo)
    assert.equal(logBounds.nextIndex(after), logBounds.nextIndex(bounds))
    assert.equal(logBounds.compactedIndex(after), logBounds.compactedIndex(bounds))
  },
)

property<[LogBounds, number]>(
  'trim advances firstIndex to its argument, clamped to the bounds of the log',
  reachable,
  index,
  (bounds, upTo) => {
    const after = logBounds.afterTrim(bounds, upTo)
    const isEmpty = bounds.first === bounds.end
    const expected =
      isEmpty || upTo >= bounds.end ? logBounds.nextIndex(bounds) : Math.max(bounds.first, upTo)
    assert.equal(logBounds.firstIndex(after), expected)
    assert.ok(logBounds.firstIndex(after) >= logBounds.firstIndex(bounds))
  },
)

property<[LogBounds, number]>('trim is idempotent', reachable, index, (bounds, upTo) => {
  const once = logBounds.afterTrim(bounds, upTo)
  assert.ok(logBounds.boundsEqual(logBounds.afterTrim(once, upTo), once))
})

property<[LogBounds, number, number]>(
  'replaceSuffix sets nextIndex to from + count, or rejects an index out of range',
  reachable,
  index,
  count,
  (bounds, from, n) => {
    const first = logBounds.firstIndex(bounds)
    const next = logBounds.nextIndex(bounds)
    const replace = () => logBounds.afterReplaceSuffix(bounds, from, n)
    if (from < first || from < bounds.floor) assert.throws(replace, CompactedError)
    else if (from > next && n > 0) assert.throws(replace, LogGapError)
    else if (from > next)
      assert.ok(logBounds.boundsEqual(replace(), bounds), 'an empty replacement beyond the end is a no-op')
    else assert.equal(logBounds.nextIndex(replace()), from + n)
  },
)

property<[LogBounds, number, number]>(
  'replaceSuffix moves neither the floor nor firstIndex',
  reachable,
  index,
  count,
  (bounds, from, n) => {
    let after: LogBounds
    try {
      after = logBounds.afterReplaceSuffix(bounds, from, n)
    } catch {
      return
    }
    assert.equal(after.floor, bounds.floor)
    assert.equal(logBounds.firstIndex(after), logBounds.firstIndex(bounds))
  },
)

property<[LogBounds, number]>(
  'replaceSuffix at nextIndex is equivalent to append',
  reachable,
  count,
  (bounds, n) => {
    assert.ok(
      logBounds.boundsEqual(
        logBounds.afterReplaceSuffix(bounds, logBounds.nextIndex(bounds), n),
        logBounds.afterAppend(bounds, n),
      ),
    )
  },
)

property<[LogBounds, number, number]>(
  'restoring the floor restores the bounds',
  reachable,
  index,
  index,
  (bounds, raised, between) => {
    const back = logBounds.afterSetCompactedIndex(
      logBounds.afterSetCompactedIndex(logBounds.afterSetCompactedIndex(bounds, raised), between),
      bounds.floor,
    )
    assert.ok(logBounds.boundsEqual(back, bounds), JSON.stringify(back))
  },
)

property<[LogBounds, number]>(
  'nextIndex after setCompactedIndex is the floor or the end of the entries, whichever is higher',
  reachable,
  index,
  (bounds, floor) => {
    const after = logBounds.afterSetCompactedIndex(bounds, floor)
    assert.equal(logBounds.compactedIndex(after), floor)
    assert.equal(logBounds.nextIndex(after), Math.max(bounds.end, floor))
  },
)

property<[LogBounds, number]>(
  'setCompactedIndex does not change the range of entries',
  reachable,
  index,
  (bounds, floor) => {
    const after = logBounds.afterSetCompactedIndex(bounds, floor)
    assert.deepEqual([after.first, after.denseFrom, after.end], [bounds.first, bounds.denseFrom, bounds.end])
  },
)

property<[LogBounds]>(
  'append continues at nextIndex after the entire log is trimmed and compacted',
  reachable,
  (bounds) => {
    const next = logBounds.nextIndex(bounds)
    const after = logBounds.afterAppend(
      logBounds.afterSetCompactedIndex(logBounds.afterTrim(bounds, next), next),
      1,
    )
    assert.deepEqual([logBounds.firstIndex(after), logBounds.nextIndex(after)], [next, next + 1])
  },
)

property<[LogBounds, Move]>('a move does not mutate its input', reachable, move, (bounds, operation) => {
  const before = { ...bounds }
  try {
    applyMove(Object.freeze(bounds), operation)
  } catch (error) {
    assert.ok(error instanceof CompactedError || error instanceof LogGapError, String(error))
  }
  assert.deepEqual(bounds, before)
})
