/** Reads and decodes the three databases of a generation, either live or through a pin. */

import { CorruptionError, FormatVersionError } from '../../base/index.ts'
import {
  decodeFrame,
  decodeFrameInPlace,
  type FrameError,
  formatFrameError,
  frameVersion,
  readU32,
} from '../../codec/index.ts'
import type { LmdbDatabase, LmdbKeyRange } from '../../lmdb/index.ts'
import type { ExpiryRange, RowLimit, RowRange } from '../backend.ts'
import { decodeExpiryKey, encodeExpiryKey } from '../core/expiry-key.ts'
import { maxKeyBytes } from '../core/limits.ts'
import { minPackedBytes, viewPackedRow } from '../core/packed-row.ts'
import { countsBytes, decodeCounts } from '../core/row-counter.ts'
import type { AppliedState, ExpiryEntry, Row, StoredCounts } from '../core/values.ts'
import { appliedBytes, decodeApplied, keyAfter } from '../core/values.ts'
import { formatVersion, noValue, stateMetaKeys } from './records.ts'

const keysPerScan = 1000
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

  /** Reads a row for batch planning, copying its value into a pooled buffer. */
  borrowRow(key: Uint8Array): Row | undefined {
    return this.#readRow(key, copyToPooledBuffer)
  }

  rowsIn(range: RowRange, limit: RowLimit): Row[] {
    const bounds = toKeyRange(range)
    if (Buffer.compare(bounds.from, bounds.to) >= 0) return []
    const found: Row[] = []
    let bytes = 0
    for (const key of range.reverse ? this.rows.keysDescending(bounds) : this.rows.keysAscending(bounds)) {
      const row = this.row(key)
      if (row === undefined) throw this.#missingRowError(key)
      found.push(row)
      bytes += key.length + row.value.length
      if (found.length >= limit.rows || bytes >= limit.bytes) break
    }
    return found
  }

  /** Yields all rows in key order. For an unreadable row, yields the error and continues. */
  *scanRows(): Generator<Row | CorruptionError | FormatVersionError, void, undefined> {
    let from: Uint8Array | undefined
    for (;;) {
      const keys = this.rows.keys(toKeyRange({ from }), keysPerScan)
      for (const key of keys) yield this.#rowOrError(key)
      const last = keys.at(-1)
      if (last === undefined) return
      from = keyAfter(last)
    }
  }

  /** Visits rows without copying them until `visit` returns false. Returns the key at which it stopped. */
  forEachRow(from: Uint8Array | undefined, visit: (row: Row) => boolean): Uint8Array | undefined {
    return this.rows.forEach(toKeyRange({ from }), (key, stored) => {
      if (stored === undefined) throw this.#missingRowError(key)
      return visit(this.#decodeRow(key, stored))
    })
  }

  expiriesIn({ from, to }: ExpiryRange, limit: number): ExpiryEntry[] {
    if (from >= to) return []
    const range = { from: encodeExpiryKey({ expireAt: from, key: noValue }), to: upperExpiryKey(to) }
    return this.expiryIndex.keys(range, limit, decodeExpiryKey)
  }

  /**
   * Reads the applied state and the row counts.
   *
   * @throws {CorruptionError} If the record is missing or corrupt.
   * @throws {FormatVersionError} If its frame version is unsupported.
   */
  applied(): { readonly applied: AppliedState; readonly counts: StoredCounts } {
    const stored = this.#meta(stateMetaKeys.applied)
    if (stored?.length !== appliedBytes + countsBytes) throw this.corrupt('the applied index is missing')
    return { applied: decodeApplied(stored), counts: decodeCounts(stored.subarray(appliedBytes)) }
  }

  /** @throws {FormatVersionError} If the state has an unsupported format version. */
  storeId(): string {
    const stored = this.#meta(stateMetaKeys.format)
    if (stored === undefined || stored.length < 4) throw this.corrupt('the format record is missing')
    const version = readU32(stored, 0)
    if (version !== formatVersion)
      throw new FormatVersionError(this.#name, version, formatVersion, 'the state')
    return Buffer.from(stored.subarray(4)).toString()
  }

  corrupt(description: string): CorruptionError {
    return new CorruptionError({ log: this.#name }, description)
  }

  #missingRowError(key: Uint8Array): CorruptionError {
    return this.corrupt(`row ${formatKey(key)} appears in a scan but cannot be looked up`)
  }

  #rowOrError(key: Uint8Array): Row | CorruptionError | FormatVersionError {
    try {
      return this.row(key) ?? this.#missingRowError(key)
    } catch (error) {
      if (error instanceof CorruptionError || error instanceof FormatVersionError) return error
      throw error
    }
  }

  #readRow(key: Uint8Array, copyValue: (value: Uint8Array) => Uint8Array): Row | undefined {
    const stored = this.rows.peek(key)
    if (stored === undefined) return undefined
    const row = this.#decodeRow(key, stored)
    return { ...row, value: copyValue(row.value) }
  }

  /** Verifies and decodes a row. The returned value is a view into `stored`. */
  #decodeRow(key: Uint8Array, stored: Uint8Array): Row {
    const { payload, error } = decodeFrameInPlace(key, stored)
    if (error !== undefined) throw this.#frameError(`row ${formatKey(key)}`, error)
    if (payload.length < minPackedBytes) throw this.corrupt(`row ${formatKey(key)} is too short`)
    return viewPackedRow(payload, key)
  }

  #meta(key: Uint8Array): Uint8Array | undefined {
    const stored = this.meta.peek(key)
    if (stored === undefined) return undefined
    const { payload, error } = decodeFrame(key, stored)
    if (error !== undefined) throw this.#frameError(`record "${Buffer.from(key).toString()}"`, error)
    return payload
  }

  #frameError(description: string, error: FrameError): CorruptionError | FormatVersionError {
    return error.kind === 'version'
      ? new FormatVersionError(this.#name, error.found, frameVersion, description)
      : this.corrupt(`${description} has ${formatFrameError(error)}`)
  }
}

/** Copies into Node's buffer pool, because a separate allocation would dominate the cost of a small read. */
function copyToPooledBuffer(value: Uint8Array): Uint8Array {
  const copy = Buffer.allocUnsafe(value.length)
  copy.set(value)
  return copy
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
