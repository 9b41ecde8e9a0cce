/** Buffers changed rows until they are flushed. It usually holds a few thousand at most. */

import { partitionPoint } from '../../../base/index.ts'
import type { BufferedRow, ExpiryRange, RowLimit, RowRange, StateReader } from '../backend.ts'
import { type PackedRow, packedValueLength, packRow, unpackRow } from '../commands/packed-row.ts'
import type { RowChange } from '../commands/plan-batch.ts'
import { type ExpiryEntry, keyToString, type Row, stringToKey } from '../commands/values.ts'
import { KeyGaps, toKeySpan } from '../key-gaps.ts'

/** After this many changes without a scan, it is cheaper to sort the keys again than to keep them in order. */
const maxChangesBetweenScans = 100

export class ChangeBuffer {
  /** Changes being flushed. Later changes go to `#active`. */
  #flushing = new Layer()
  #active = new Layer()
  /** The keys of the buffered rows in ascending order, without the deletions. Only scans need them. */
  #sortedKeys: string[] | undefined
  #changesSinceScan = 0
  /** Where every row on disk has a buffered change. */
  #gaps = new KeyGaps()

  get size(): number {
    return this.#flushing.rows.size + this.#active.rows.size
  }

  /** Total size of keys and values. */
  get bytes(): number {
    return this.#flushing.bytes + this.#active.bytes
  }

  /** Upper bound on the number of on-disk expiry index entries that buffered changes supersede. */
  get shadowedExpiries(): number {
    return this.#flushing.expiries + this.#active.expiries
  }

  /** Returns the latest buffered change to a key. */
  get(keyString: string): BufferedRow | undefined {
    return this.#active.rows.get(keyString) ?? this.#flushing.rows.get(keyString)
  }

  /** Buffers a change. `before` is the key's previous row, whether buffered or on disk. */
  add(keyString: string, { before, after }: Pick<RowChange, 'before' | 'after'>): void {
    const existing = this.#active.rows.get(keyString)
    this.#active.set(keyString, {
      storedExpiry: existing === undefined ? before?.expireAt : existing.storedExpiry,
      expireAt: after?.expireAt,
      row: after && packRow(after),
    })
    if (++this.#changesSinceScan > maxChangesBetweenScans) this.#sortedKeys = undefined
    const keys = this.#sortedKeys
    if (keys === undefined) return
    const at = partitionPoint(keys, (key) => key < keyString)
    keys.splice(at, Number(keys[at] === keyString), ...(after ? [keyString] : []))
  }

  /** Yields the buffered rows in the range, without the deletions. The buffer must not change meanwhile. */
  *rowsIn(range: RowRange): Generator<Row, void, undefined> {
    this.#changesSinceScan = 0
    this.#sortedKeys ??= [...this.#all()].flatMap(([key, { row }]) => (row === undefined ? [] : key)).sort()
    const keys = this.#sortedKeys
    const { from, to } = toKeySpan(range)
    const start = partitionPoint(keys, (key) => key < from)
    const end = partitionPoint(keys, (key) => key < to)
    for (let done = 0; done < end - start; done++) {
      const key = keys[range.reverse ? end - 1 - done : start + done] as string
      yield unpackRow(key, this.get(key)?.row as PackedRow)
    }
  }

  /** Yields the rows of `disk` in the range that have no buffered change. See {@link KeyGaps.rows}. */
  unchangedRows(disk: StateReader, range: RowRange, limit: RowLimit): Iterable<Row> {
    return this.#gaps.rows(disk, range, limit, ({ key }) => this.get(keyToString(key)) !== undefined)
  }

  expiriesIn({ from, to }: ExpiryRange): ExpiryEntry[] {
    const expiries: ExpiryEntry[] = []
    for (const [keyString, { expireAt }] of this.#all())
      if (expireAt !== undefined && expireAt >= from && expireAt < to)
        expiries.push({ expireAt, key: stringToKey(keyString) })
    return expiries
  }

  /**
   * Returns the changes to flush and starts a new layer for later ones. The caller must then call {@link
   * completeFlush} or {@link abortFlush}.
   */
  beginFlush(): ReadonlyMap<string, BufferedRow> {
    this.#flushing = this.#active
    this.#active = new Layer()
    return this.#flushing.rows
  }

  /** Drops the flushed changes, which are now on disk. */
  completeFlush(): void {
    this.#flushing = new Layer()
    this.#sortedKeys = undefined
    this.#gaps = new KeyGaps()
  }

  /** Merges the changes of a failed flush back into the buffer, so that the next flush retries them. */
  abortFlush(): void {
    this.#active = this.#merged()
    this.#flushing = new Layer()
  }

  *#all(): Generator<[string, BufferedRow], void, undefined> {
    for (const entry of this.#flushing.rows) if (!this.#active.rows.has(entry[0])) yield entry
    yield* this.#active.rows
  }

  #merged(): Layer {
    const merged = new Layer()
    for (const [keyString, row] of this.#all()) {
      const flushing = this.#flushing.rows.get(keyString)
      merged.set(keyString, flushing === undefined ? row : { ...row, storedExpiry: flushing.storedExpiry })
    }
    return merged
  }
}

/**
 * A set of changes that is discarded as a unit. Entries are never deleted individually, because a Map retains
 * much of their memory until V8's next full garbage collection.
 */
class Layer {
  /** Changed rows, indexed by `keyToString(key)`. */
  readonly rows = new Map<string, BufferedRow>()
  bytes = 0
  expiries = 0

  set(keyString: string, row: BufferedRow): void {
    this.#count(keyString, this.rows.get(keyString), -1)
    this.#count(keyString, row, 1)
    this.rows.set(keyString, row)
  }

  #count(keyString: string, buffered: BufferedRow | undefined, sign: 1 | -1): void {
    if (buffered === undefined) return
    const { storedExpiry, expireAt, row } = buffered
    this.bytes += sign * (keyString.length + (row === undefined ? 0 : packedValueLength(row)))
    if (storedExpiry !== undefined || expireAt !== undefined) this.expiries += sign
  }
}
