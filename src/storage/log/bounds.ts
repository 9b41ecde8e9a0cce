/**
 * The cursor holds the bounds of a log. These pure functions define how each operation moves it, and derive
 * `firstIndex`, `nextIndex` and `compactedIndex` from its four fields.
 *
 * - `first <= denseFrom <= end`. All entries lie in `[first, end)`.
 * - Every index in `[denseFrom, end)` has an entry. There may be holes below `denseFrom`: they arise when a
 *   leader's snapshot raises the floor past the end of a non-empty log, and appends resume there.
 * - `floor` is the compaction floor. It is independent of the other three.
 * - `nextIndex` is `max(end, floor)`. It is derived rather than stored, so that lowering the floor lowers it
 *   again. Otherwise the log would claim to have accepted entries that it never stored.
 */
import { CompactedError, InvalidArgumentError, LogGapError } from '../../base/index.ts'

export interface Cursor {
  readonly first: number
  readonly denseFrom: number
  readonly end: number
  readonly floor: number
}

export const emptyCursor: Cursor = Object.freeze({ first: 0, denseFrom: 0, end: 0, floor: 0 })

export function isValidCursor({ first, denseFrom, end, floor }: Cursor): boolean {
  return (
    [first, denseFrom, end, floor].every(Number.isSafeInteger) &&
    0 <= first &&
    first <= denseFrom &&
    denseFrom <= end &&
    0 <= floor
  )
}

export function cursorsEqual(a: Cursor, b: Cursor): boolean {
  return a.first === b.first && a.denseFrom === b.denseFrom && a.end === b.end && a.floor === b.floor
}

export function nextIndex(cursor: Cursor): number {
  return Math.max(cursor.end, cursor.floor)
}

/** Returns the lowest readable index, or `nextIndex` if the log is empty. */
export function firstIndex(cursor: Cursor): number {
  return cursor.first < cursor.end ? cursor.first : nextIndex(cursor)
}

export function compactedIndex(cursor: Cursor): number {
  return cursor.floor
}

export function afterAppend(cursor: Cursor, count: number): Cursor {
  if (count === 0) return cursor
  const from = nextIndex(cursor)
  const jumps = from > cursor.end
  const isEmpty = cursor.first === cursor.end
  return {
    first: isEmpty ? from : cursor.first,
    denseFrom: jumps || isEmpty ? from : cursor.denseFrom,
    end: endAfter(from, count),
    floor: cursor.floor,
  }
}

/** @throws {InvalidArgumentError} If the end would exceed `Number.MAX_SAFE_INTEGER`. */
function endAfter(from: number, count: number): number {
  const end = from + count
  if (end <= Number.MAX_SAFE_INTEGER) return end
  throw new InvalidArgumentError(
    'entries',
    `Cannot write ${count} entries from index ${from}: nextIndex would exceed ${Number.MAX_SAFE_INTEGER}`,
  )
}

/** Removes every entry at or above `from`, then adds `count` entries there. */
export function afterReplaceSuffix(cursor: Cursor, from: number, count: number): Cursor {
  const first = firstIndex(cursor)
  const next = nextIndex(cursor)
  if (from < first || from < cursor.floor) {
    throw new CompactedError({ index: from, firstIndex: first, compactedIndex: cursor.floor })
  }
  if (from > next && count > 0) throw new LogGapError({ index: from, nextIndex: next })
  if (from >= next) return afterAppend(cursor, count)
  // Since floor <= from < max(end, floor), it follows that from < end.
  return {
    first: cursor.first,
    denseFrom: Math.min(cursor.denseFrom, from),
    end: endAfter(from, count),
    floor: cursor.floor,
  }
}

/** Removes the entries below `upTo`. Never moves `nextIndex`. */
export function afterTrim(cursor: Cursor, upTo: number): Cursor {
  const first = Math.max(cursor.first, Math.min(upTo, cursor.end))
  return { ...cursor, first, denseFrom: Math.max(cursor.denseFrom, first) }
}

/** Raises or lowers the compaction floor. */
export function afterSetCompactedIndex(cursor: Cursor, index: number): Cursor {
  // Normalize -0, which passes validation but prints differently from 0.
  return { ...cursor, floor: Math.max(0, index) }
}
