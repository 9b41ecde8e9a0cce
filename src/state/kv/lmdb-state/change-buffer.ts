/** Buffers changed rows until they are flushed. It holds a few thousand at most, so linear scans suffice. */

import type { BufferedRow, ExpiryRange, RowRange } from '../backend.ts'
import { type PackedRow, packedValueLength, packRow, unpackRow } from '../commands/packed-row.ts'
import type { RowChange } from '../commands/plan-batch.ts'
import { type ExpiryEntry, keyToString, type Row, stringToKey } from '../commands/values.ts'

export class ChangeBuffer {
  /** Changes being flushed. Later changes go to `#active`. */
  #flushing = new Layer()
  #active = new Layer()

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
  }

  /** Returns the buffered rows in the range in ascending key order, excluding deletions. */
  rowsIn({ from, to }: RowRange): Row[] {
    const low = from === undefined ? '' : keyToString(from)
    const high = to && keyToString(to)
    const found: [string, PackedRow][] = []
    for (const [keyString, { row }] of this.#all())
      if (row !== undefined && keyString >= low && (high === undefined || keyString < high))
        found.push([keyString, row])
    return found
      .sort(([left], [right]) => (left < right ? -1 : 1))
      .map(([keyString, row]) => unpackRow(keyString, row))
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
