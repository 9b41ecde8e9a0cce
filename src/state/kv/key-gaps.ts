/**
 * Reads the rows of a range that are not hidden, and remembers where it has skipped many. A later read jumps over
 * such a gap, so each hidden row is read about once.
 *
 *     rows   a  b  c  d  e  f  g  h       b to f have expired, or have a deletion in the buffer
 *     gap     [              )
 *
 * The owner must call {@link KeyGaps.reveal} for each key that stops being hidden, or start with a new instance.
 */
import { partitionPoint } from '../../base/index.ts'
import type { RowLimit, RowRange, StateReader } from './backend.ts'
import { maxKeyBytes } from './commands/limits.ts'
import { keyToString, type Row, stringToKey } from './commands/values.ts'

/** A half-open range of keys, in the form of `keyToString`. */
export interface KeySpan {
  readonly from: string
  readonly to: string
}

interface Gap extends KeySpan {
  /** About how many hidden rows it holds. */
  readonly rows: number
}

/** Sorts after every key, because those have only Latin-1 characters. */
const afterAllKeys = '\u0100'
/** A shorter run of hidden rows is cheap to read again. */
const minRows = 32
/** Their bounds take at most about 2 MiB. */
const maxGaps = 1024
const maxRowsPerRead = 1024

/** Cuts each bound after the last byte that can decide its order against a key. */
export function toKeySpan({ from, to }: RowRange): KeySpan {
  const cut = (bound: Uint8Array): string => keyToString(bound.subarray(0, maxKeyBytes + 1))
  return { from: from ? cut(from) : '', to: to ? cut(to) : afterAllKeys }
}

const toRowRange = ({ from, to }: KeySpan, reverse: boolean): RowRange => ({
  from: from === '' ? undefined : stringToKey(from),
  to: to === afterAllKeys ? undefined : stringToKey(to),
  reverse,
})

function spanOfRow({ key }: Row): KeySpan {
  const from = keyToString(key)
  return { from, to: `${from}\0` }
}

export class KeyGaps {
  /** Disjoint, and in ascending order. */
  readonly #gaps: Gap[] = [];

  /**
   * The state must not change while the caller iterates.
   *
   * @param limit That of the first read. Later reads take more rows.
   */
  *rows(
    state: Pick<StateReader, 'rows'>,
    range: RowRange,
    limit: RowLimit,
    isHidden: (row: Row) => boolean,
  ): Generator<Row, void, undefined> {
    const { reverse = false } = range
    const whole = toKeySpan(range)
    // The parts of the range that the read meets before and after `span`.
    const before = (span: KeySpan, part: KeySpan): KeySpan =>
      reverse ? { from: span.to, to: part.to } : { from: part.from, to: span.from }
    const after = (span: KeySpan): KeySpan =>
      reverse ? { from: whole.from, to: span.from } : { from: span.to, to: whole.to }
    let lastShown: Row | undefined
    const sinceLastShown = (): KeySpan => (lastShown ? after(spanOfRow(lastShown)) : whole)
    let hidden = 0
    let rows = Math.min(limit.rows, maxRowsPerRead)
    for (let rest = whole; rest.from < rest.to; rows = Math.min(2 * rows, maxRowsPerRead)) {
      const gap = this.#firstIn(rest, reverse)
      const part = gap ? before(gap, rest) : rest
      const page = part.from < part.to ? state.rows(toRowRange(part, reverse), { ...limit, rows }) : []
      for (const row of page) {
        if (isHidden(row)) {
          hidden += 1
          continue
        }
        if (hidden >= minRows) this.#add(before(spanOfRow(row), sinceLastShown()), hidden)
        hidden = 0
        lastShown = row
        yield row
      }
      const last = page.at(-1)
      if (last !== undefined) rest = after(spanOfRow(last))
      else if (gap === undefined) break
      else {
        hidden += gap.rows
        rest = after(gap)
      }
    }
    if (hidden >= minRows) this.#add(sinceLastShown(), hidden)
  }

  /** Splits the gap that contains a key, if there is one. */
  reveal(keyString: string): void {
    const at = partitionPoint(this.#gaps, ({ to }) => to <= keyString)
    const gap = this.#gaps[at]
    if (gap === undefined || gap.from > keyString) return
    this.#gaps.splice(at, 1)
    const rows = gap.rows / 2
    // Otherwise the writes into a range that has long been collected would go on splitting its gaps.
    if (rows < minRows) return
    this.#add({ from: gap.from, to: keyString }, rows)
    this.#add({ from: `${keyString}\0`, to: gap.to }, rows)
  }

  #firstIn(span: KeySpan, reverse: boolean): Gap | undefined {
    const gaps = this.#gaps
    const at = reverse
      ? partitionPoint(gaps, ({ from }) => from < span.to) - 1
      : partitionPoint(gaps, ({ to }) => to <= span.from)
    const gap = gaps[at]
    return gap && gap.from < span.to && gap.to > span.from ? gap : undefined
  }

  /** Merges the span with the gaps that it touches. If there are too many, the smallest other one goes. */
  #add({ from, to }: KeySpan, rows: number): void {
    if (from >= to) return
    const gaps = this.#gaps
    const start = partitionPoint(gaps, (gap) => gap.to < from)
    const end = partitionPoint(gaps, (gap) => gap.from <= to, start)
    const [first, last] = start < end ? [gaps[start], gaps[end - 1]] : []
    const added = {
      from: first && first.from < from ? first.from : from,
      to: last && last.to > to ? last.to : to,
      rows,
    }
    gaps.splice(start, end - start, added)
    if (gaps.length <= maxGaps) return
    const smallest = gaps.filter((gap) => gap !== added).reduce((a, b) => (b.rows < a.rows ? b : a))
    gaps.splice(gaps.indexOf(smallest), 1)
  }
}
