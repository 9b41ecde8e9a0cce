/**
 * The bounds of a log. These pure functions define how each operation moves them, and derive
 * `firstIndex`, `nextIndex` and `compactedIndex` from their four fields.
 *
 * - `first <= denseFrom <= end`. All entries lie in `[first, end)`.
 * - Every index in `[denseFrom, end)` has an entry. There may be holes below `denseFrom`: they arise when a
 *   leader's snapshot raises the floor past the end of a non-empty log, and appends resume there.
 * - `floor` is the compaction floor. It is independent of the other three.
 * - `nextIndex` is `max(end, floor)`. It is derived rather than stored, so that lowering the floor lowers it
 *   again. Otherwise the log would claim to have accepted entries that it never stored.
 */
import { CompactedError, InvalidArgumentError, LogGapError } from '../../base/index.ts'

export interface LogBounds {
  readonly first: number
  readonly denseFrom: number
  readonly end: number
  readonly floor: number
}

/** Not frozen, which would give it another shape in V8 than all other bounds. */
export const emptyBounds: LogBounds = { first: 0, denseFrom: 0, end: 0, floor: 0 }

export function isValidBounds({ first, denseFrom, end, floor }: LogBounds): boolean {
  return (
    Number.isSafeInteger(first) &&
    Number.isSafeInteger(denseFrom) &&
    Number.isSafeInteger(end) &&
    Number.isSafeInteger(floor) &&
    0 <= first &&
    first <= denseFrom &&
    denseFrom <= end &&
    0 <= floor
  )
}

export function boundsEqual(a: LogBounds, b: LogBounds): boolean {
  return a.first === b.first && a.denseFrom === b.denseFrom && a.end === b.end && a.floor === b.floor
}

export function nextIndex(bounds: LogBounds): number {
  return Math.max(bounds.end, bounds.floor)
}

/** Returns the lowest readable index, or `nextIndex` if the log is empty. */
export function firstIndex(bounds: LogBounds): number {
  return bounds.first < bounds.end ? bounds.first : nextIndex(bounds)
}

export function compactedIndex(bounds: LogBounds): number {
  return bounds.floor
}

export function afterAppend(bounds: LogBounds, count: number): LogBounds {
  if (count === 0) return bounds
  const from = nextIndex(bounds)
  const jumps = from > bounds.end
  const isEmpty = bounds.first === bounds.end
  return {
    first: isEmpty ? from : bounds.first,
    denseFrom: jumps || isEmpty ? from : bounds.denseFrom,
    end: endAfter(from, count),
    floor: bounds.floor,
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
export function afterReplaceSuffix(bounds: LogBounds, from: number, count: number): LogBounds {
  const first = firstIndex(bounds)
  const next = nextIndex(bounds)
  if (from < first || from < bounds.floor) {
    throw new CompactedError({ index: from, firstIndex: first, compactedIndex: bounds.floor })
  }
  if (from > next && count > 0) throw new LogGapError({ index: from, nextIndex: next })
  if (from >= next) return afterAppend(bounds, count)
  // Since floor <= from < max(end, floor), it follows that from < end.
  return {
    first: bounds.first,
    denseFrom: Math.min(bounds.denseFrom, from),
    end: endAfter(from, count),
    floor: bounds.floor,
  }
}

/** Removes the entries below `upTo`. Never moves `nextIndex`. */
export function afterTrim(bounds: LogBounds, upTo: number): LogBounds {
  const first = Math.max(bounds.first, Math.min(upTo, bounds.end))
  return { first, denseFrom: Math.max(bounds.denseFrom, first), end: bounds.end, floor: bounds.floor }
}

/** Raises or lowers the compaction floor. */
export function afterSetCompactedIndex({ first, denseFrom, end }: LogBounds, index: number): LogBounds {
  // Normalize -0, which passes validation but prints differently from 0.
  return { first, denseFrom, end, floor: Math.max(0, index) }
}
