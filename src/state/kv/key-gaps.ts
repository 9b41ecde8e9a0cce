/**
 * Reads the rows of a range that are not hidden, and remembers where it has skipped many. A later read jumps over
 * such a gap, so each hidden row is read about once.
 *
 *     rows   a  b  c  d  e  f  g  h       b to f have expired, or have a deletion in the buffer
 *     gap       [           ]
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
  /** Higher for a gap that was used or split more recently. */
  readonly usedAt: number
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

function join(a: KeySpan, b: KeySpan): KeySpan {
  const [first, last] = [a.from < b.from ? a : b, a.to > b.to ? a : b]
  return { from: first.from, to: last.to }
}

export class KeyGaps {
  /** Disjoint, and in ascending order. */
  readonly #gaps: Gap[] = []
  #uses = 0;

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
    let rest = toKeySpan(range)
    /** The parts of `rest` that the read meets before and after `span`. */
    const before = (span: KeySpan): KeySpan =>
      reverse ? { ...rest, from: span.to } : { ...rest, to: span.from }
    const after = (span: KeySpan): KeySpan =>
      reverse ? { ...rest, to: span.from } : { ...rest, from: span.to }
    /** The hidden rows since the last one that was yielded. */
    let run: { span: KeySpan; rows: number } | undefined
    const extendRun = (span: KeySpan, rows: number): void => {
      run = run ? { span: join(run.span, span), rows: run.rows + rows } : { span, rows }
    }
    const endRun = (): void => {
      if (run && run.rows >= minRows) this.#add(run.span)
      run = undefined
    }
    for (let rows = Math.min(limit.rows, maxRowsPerRead); rest.from < rest.to;) {
      const gap = this.#firstIn(rest, reverse)
      const part = gap ? before(gap) : rest
      const page = part.from < part.to ? state.rows(toRowRange(part, reverse), { ...limit, rows }) : []
      for (const row of page) {
        if (isHidden(row)) extendRun(spanOfRow(row), 1)
        else {
          endRun()
          yield row
        }
      }
      const last = page.at(-1)
      if (last !== undefined) {
        rest = after(spanOfRow(last))
        rows = Math.min(2 * rows, maxRowsPerRead)
      } else if (gap !== undefined) {
        rest = after(gap)
        extendRun(gap, minRows)
      } else break
    }
    endRun()
  }

  /** Splits the gap that contains a key, if there is one. */
  reveal(keyString: string): void {
    const at = partitionPoint(this.#gaps, ({ to }) => to <= keyString)
    const gap = this.#gaps[at]
    if (gap === undefined || gap.from > keyString) return
    this.#gaps.splice(at, 1)
    this.#add({ from: gap.from, to: keyString })
    this.#add({ from: `${keyString}\0`, to: gap.to })
  }

  #firstIn(span: KeySpan, reverse: boolean): Gap | undefined {
    const gaps = this.#gaps
    const at = reverse
      ? partitionPoint(gaps, ({ from }) => from < span.to) - 1
      : partitionPoint(gaps, ({ to }) => to <= span.from)
    const gap = gaps[at]
    return gap && gap.from < span.to && gap.to > span.from ? gap : undefined
  }

  /** Merges the span with the gaps that it touches. If there are too many, the least recently used one goes. */
  #add(span: KeySpan): void {
    if (span.from >= span.to) return
    const gaps = this.#gaps
    const start = partitionPoint(gaps, ({ to }) => to < span.from)
    const end = partitionPoint(gaps, ({ from }) => from <= span.to, start)
    const { from, to } = gaps.slice(start, end).reduce(join, span)
    gaps.splice(start, end - start, { from, to, usedAt: ++this.#uses })
    if (gaps.length > maxGaps)
      gaps.splice(gaps.indexOf(gaps.reduce((a, b) => (b.usedAt < a.usedAt ? b : a))), 1)
  }
}
