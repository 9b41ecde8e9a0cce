/**
 * Reads and verifies the three databases of a generation, either live or through a pin.
 *
 * The checksum of an entry covers its key, but a search compares keys without verifying them. A damaged key
 * therefore hides its own entry, and can also send the search for another key the wrong way. Such a search
 * always ends next to the damaged entry, because all other keys still compare correctly:
 *
 *     a  b  c  z  e  f  g      `d` has become `z`
 *             ^                the searches for `d`, `e`, `f` and `g` all end here
 *
 * So a key or a range counts as absent only if the entries on both sides of the gap are intact, and sort on
 * the correct sides. The latter also detects a damaged key in a branch page, which leads to the wrong leaf.
 */

import {
  compareBytes,
  decodeFrameInPlace,
  formatFrameError,
  privateSlab,
  readU32,
} from '../../../base/codec/index.ts'
import { CorruptionError, FormatVersionError } from '../../../base/index.ts'
import {
  type LmdbDatabase,
  type LmdbEntry,
  type LmdbKeyRange,
  toCorruptionError,
  withCorruptionErrors,
} from '../../../storage/lmdb/index.ts'
import type { ExpiryRange, RowLimit, RowRange } from '../backend.ts'
import { decodeExpiryKey, encodeExpiryKey } from '../commands/expiry-key.ts'
import { maxKeyBytes } from '../commands/limits.ts'
import { minPackedBytes, viewPackedRow } from '../commands/packed-row.ts'
import { RowCounter } from '../commands/row-counter.ts'
import type { AppliedState, ExpiryEntry, Row, StoredCounts } from '../commands/values.ts'
import { copyRow, emptyCounts, keyAfter } from '../commands/values.ts'
import { decodeAppliedRecord, formatVersion, noValue, stateMetaKeys } from './records.ts'

/** Bounds of a range that contains every valid key. */
const lowest = new Uint8Array(1)
const highest = new Uint8Array(maxKeyBytes + 1).fill(0xff)

export class LmdbTables {
  readonly rows: LmdbDatabase
  readonly expiryIndex: LmdbDatabase
  readonly meta: LmdbDatabase
  readonly #name: string

  /** Takes the databases in the order of `stateDatabaseNames`. `name` is used in errors. */
  constructor(name: string, [rows, expiryIndex, meta]: readonly LmdbDatabase[]) {
    if (rows === undefined || expiryIndex === undefined || meta === undefined) {
      throw new CorruptionError({ log: name }, 'one of the three state databases is missing')
    }
    this.rows = rows
    this.expiryIndex = expiryIndex
    this.meta = meta
    this.#name = name
  }

  row(key: Uint8Array): Row | undefined {
    return this.#readRow(key, (value) => new Uint8Array(value))
  }

  /** Reads a row for batch planning, copying its value into a slab. */
  borrowRow(key: Uint8Array): Row | undefined {
    return this.#readRow(key, (value) => privateSlab.copy(value))
  }

  rowsIn(range: RowRange, limit: RowLimit): Row[] {
    const found: Row[] = []
    let bytes = 0
    this.#walk(this.rows, toKeyRange(range), range.reverse === true, (key, payload) => {
      const row = copyRow(this.#unpackRow(key, payload))
      found.push(row)
      bytes += key.length + row.value.length
      return found.length < limit.rows && bytes < limit.bytes
    })
    return found
  }

  /** Yields all rows in key order. For an unreadable row, yields the error and continues if possible. */
  *scanRows(): Generator<Row | CorruptionError, void, undefined> {
    const totals = new RowCounter(emptyCounts)
    let rows = 0
    try {
      for (const entry of this.rows.entriesFrom(lowest, false)) {
        const row = this.#rowOrError(entry)
        rows += 1
        if (!(row instanceof CorruptionError)) totals.add(row)
        yield row
      }
      const { counts } = this.applied()
      // If a row was unreadable, compare only the number of rows. That row has already been reported, and
      // would make every other total differ.
      const mismatch = totals.keys === rows ? totals.findMismatch(counts) : undefined
      if (rows !== counts.keys) yield this.#corrupt(`the state has ${rows} rows, expected ${counts.keys}`)
      else if (mismatch !== undefined) yield this.#corrupt(mismatch)
    } catch (error) {
      yield this.#corruptionOrThrow(error)
    }
  }

  /**
   * Visits rows without copying them until `visit` returns false. Returns the key at which it stopped. Each row
   * is verified, but the caller must check their order and number.
   */
  forEachRow(from: Uint8Array | undefined, visit: (row: Row) => boolean): Uint8Array | undefined {
    return withCorruptionErrors(this.#name, () =>
      this.rows.peekEach(toKeyRange({ from }), (key, stored) => {
        if (stored === undefined) throw this.#missingRowError(key)
        return visit(this.#decodeRow(key, stored))
      }),
    )
  }

  expiriesIn({ from, to }: ExpiryRange, limit: number): ExpiryEntry[] {
    if (from >= to || limit < 1) return []
    const range = { from: encodeExpiryKey({ expireAt: from, key: noValue }), to: upperExpiryKey(to) }
    const found: ExpiryEntry[] = []
    this.#walk(this.expiryIndex, range, false, (key) => found.push(decodeExpiryKey(key)) < limit)
    return found
  }

  /**
   * Reads the applied state and the row counts.
   *
   * @throws {CorruptionError} If the record is missing or corrupt.
   */
  applied(): { readonly applied: AppliedState; readonly counts: StoredCounts } {
    const record = decodeAppliedRecord(this.#meta(stateMetaKeys.applied) ?? noValue)
    if (record === undefined) throw this.#corrupt('the applied index is missing')
    return record
  }

  /** @throws {FormatVersionError} If the state has an unsupported format version. */
  storeId(): string {
    const stored = this.#meta(stateMetaKeys.format)
    if (stored === undefined || stored.length < 4) throw this.#corrupt('the format record is missing')
    const version = readU32(stored, 0)
    if (version !== formatVersion)
      throw new FormatVersionError(this.#name, version, formatVersion, 'the state')
    return Buffer.from(stored.subarray(4)).toString()
  }

  #readRow(key: Uint8Array, copyValue: (value: Uint8Array) => Uint8Array): Row | undefined {
    return withCorruptionErrors(this.#name, () => {
      const stored = this.rows.peek(key)
      if (stored !== undefined) {
        const row = this.#decodeRow(key, stored)
        return { ...row, value: copyValue(row.value) }
      }
      this.#walk(this.rows, { from: key, to: keyAfter(key) }, false, () => {
        throw this.#missingRowError(key)
      })
      return undefined
    })
  }

  /**
   * Visits the entries of `range` until `visit` returns false. Verifies them, and the adjacent entry outside
   * each end of the range that it reaches.
   */
  #walk(
    database: LmdbDatabase,
    { from, to }: LmdbKeyRange,
    reverse: boolean,
    visit: (key: Uint8Array, payload: Uint8Array) => boolean,
  ): void {
    if (compareBytes(from, to) >= 0) return
    const start = reverse ? to : from
    withCorruptionErrors(this.#name, () => {
      const [behind] = database.entriesFrom(start, !reverse)
      if (behind !== undefined) this.#verifyNext(database, behind, start, !reverse)
      let bound = start
      for (const entry of database.entriesFrom(start, reverse)) {
        const payload = this.#verifyNext(database, entry, bound, reverse)
        const { key } = entry
        const isInRange = reverse ? compareBytes(key, from) >= 0 : compareBytes(key, to) < 0
        if (!isInRange || !visit(key, payload)) return
        bound = reverse ? key : keyAfter(key)
      }
    })
  }

  /** Verifies an entry that must sort at or after `bound`, or in reverse before it. Returns its payload. */
  #verifyNext(
    database: LmdbDatabase,
    { key, value }: LmdbEntry,
    bound: Uint8Array,
    reverse: boolean,
  ): Uint8Array {
    const payload = this.#verify(database, key, value)
    const isBefore = compareBytes(key, bound) < 0
    if (isBefore !== reverse) throw this.#corrupt(`${this.#describe(database, key)} is out of order`)
    return payload
  }

  /** Returns the payload of a frame, as a view into `stored`. */
  #verify(database: LmdbDatabase, key: Uint8Array, stored: Uint8Array): Uint8Array {
    const { payload, error } = decodeFrameInPlace(key, stored)
    // A newer release would also have raised the version in the environment's marker, which has been
    // accepted. So an unknown version of a frame is corruption too.
    if (error !== undefined)
      throw this.#corrupt(`${this.#describe(database, key)} has ${formatFrameError(error)}`)
    return payload
  }

  #decodeRow(key: Uint8Array, stored: Uint8Array): Row {
    return this.#unpackRow(key, this.#verify(this.rows, key, stored))
  }

  #unpackRow(key: Uint8Array, payload: Uint8Array): Row {
    if (payload.length < minPackedBytes) throw this.#corrupt(`row ${formatKey(key)} is too short`)
    return viewPackedRow(payload, key)
  }

  #rowOrError({ key, value }: LmdbEntry): Row | CorruptionError {
    try {
      this.#verify(this.rows, key, value)
      return this.row(new Uint8Array(key)) ?? this.#missingRowError(key)
    } catch (error) {
      return this.#corruptionOrThrow(error)
    }
  }

  #meta(key: Uint8Array): Uint8Array | undefined {
    const stored = withCorruptionErrors(this.#name, () => this.meta.peek(key))
    return stored && this.#verify(this.meta, key, new Uint8Array(stored))
  }

  #corruptionOrThrow(error: unknown): CorruptionError {
    const converted = toCorruptionError(this.#name, error)
    if (converted instanceof CorruptionError) return converted
    throw error
  }

  #describe(database: LmdbDatabase, key: Uint8Array): string {
    if (database === this.meta) return `record "${Buffer.from(key).toString()}"`
    return `${database === this.rows ? 'row' : 'expiry index entry'} ${formatKey(key)}`
  }

  #missingRowError(key: Uint8Array): CorruptionError {
    return this.#corrupt(`row ${formatKey(key)} appears in a scan but cannot be looked up`)
  }

  #corrupt(description: string): CorruptionError {
    return new CorruptionError({ log: this.#name }, description)
  }
}

/**
 * Converts a range to LMDB bounds. LMDB rejects oversized keys, so each bound is truncated to one byte more
 * than the maximum key length, which selects the same rows.
 */
function toKeyRange({ from = lowest, to = highest }: RowRange): LmdbKeyRange {
  return {
    from: from.length === 0 ? lowest : from.subarray(0, highest.length),
    to: to.subarray(0, highest.length),
  }
}

function upperExpiryKey(expireAt: number): Uint8Array {
  if (expireAt > Number.MAX_SAFE_INTEGER) return new Uint8Array(8).fill(0xff)
  return encodeExpiryKey({ expireAt, key: noValue })
}

function formatKey(key: Uint8Array): string {
  const hex = Buffer.from(key.subarray(0, 20)).toString('hex')
  return key.length > 20 ? `${hex}... of ${key.length} bytes` : hex
}
