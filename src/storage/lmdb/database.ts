/**
 * A named LMDB database with binary keys, sorted bytewise, and binary values. Writes are allowed only within
 * a transaction of its {@link LmdbEnvironment}.
 */
import { AssertionError } from 'node:assert/strict'
import { compareBytes, privateSlab } from '../../base/codec/index.ts'
import {
  ClosedError,
  CorruptionError,
  checkBytes,
  checkFields,
  InvalidArgumentError,
  invalidArgument,
} from '../../base/index.ts'
import { isInvalidLength, toCorruptionError, withCorruptionErrors } from './lmdb-errors.ts'
import type { NativeDatabase, NativeTransaction } from './native.ts'

/** A half-open range of keys. */
export interface LmdbKeyRange {
  /** Inclusive. A key, or no bytes to start at the first key. */
  readonly from: Uint8Array
  /** Exclusive. A key that does not sort before `from`. */
  readonly to: Uint8Array
}

/** A copy of a key and its value. */
export interface LmdbEntry {
  readonly key: Uint8Array
  readonly value: Uint8Array
}

interface DatabaseAccess {
  /** The read transaction for all reads. Default: read the latest data. */
  readonly asOf?: NativeTransaction
  /** Called before each write with the size of what it adds. Throws to reject it. Default: reject all writes. */
  readonly beforeWrite?: (bytes: number) => void
}

/** The limit of lmdb-js, whatever the page size. */
const maxKeyBytes = 1978
const rangeFields = ['from', 'to']
const insertOptions = { noOverwrite: true } as const
const appendOptions = { append: true } as const

/**
 * A named database of an environment, with keys in byte order. A key is a `Uint8Array` of 1 to 1,978 bytes,
 * and a value is a `Uint8Array` that may be empty. Methods may throw:
 * - `InvalidArgumentError` if an argument has another type or is out of range, or if a write is made outside
 *   `transact`. The call has no effect, and the environment remains usable.
 * - `CorruptionError` if a read finds a damaged page.
 * - `ClosedError` after the environment is closed.
 */
export class LmdbDatabase {
  #handle: NativeDatabase | undefined
  readonly #name: string
  readonly #readOptions: { readonly transaction?: NativeTransaction }
  readonly #beforeWrite: (bytes: number) => void

  /** @internal */
  constructor(database: NativeDatabase, { asOf, beforeWrite = rejectWrite }: DatabaseAccess = {}) {
    this.#handle = database
    this.#name = database.name ?? ''
    this.#readOptions = asOf ? { transaction: asOf } : {}
    this.#beforeWrite = beforeWrite
  }

  /**
   * Returns the value of `key` without copying it. The result is valid until the next call into LMDB.
   * @internal
   */
  peek(key: Uint8Array): Uint8Array | undefined {
    const database = this.#database
    try {
      // lmdb-js returns one large shared Buffer with an overridden `length`, which Node.js and native code
      // ignore.
      const shared = database.getBinaryFast(key, this.#readOptions)
      return shared?.subarray(0, shared.length)
    } catch (error) {
      throw this.#failRead(error)
    }
  }

  /** Returns a copy of the value of `key`, or `undefined` if the key does not exist. */
  get(key: Uint8Array): Uint8Array | undefined {
    checkKey('key', key)
    const value = withCorruptionErrors(this.#name, () => this.peek(key))
    return value && new Uint8Array(value)
  }

  /** Sets `key` in the current write transaction. */
  put(key: Uint8Array, value: Uint8Array): void {
    checkKey('key', key)
    checkBytes('value', value)
    const database = this.#database
    this.#beforeWrite(key.length + value.length)
    // lmdb-js reads a value through its address, which it gets wrong for a SharedArrayBuffer. It also
    // refuses an array of another realm.
    if (!database.putSync(key, privateSlab.copy(value)))
      throw new CorruptionError({ log: this.#name }, 'LMDB found no place in its tree for a key')
  }

  /**
   * Adds one of a series of adjacent keys. Returns false and writes nothing if it exists.
   *
   * @param isLast Whether it must sort after all existing keys, which saves the search of the tree.
   * @internal
   */
  insert(key: Uint8Array, value: Uint8Array, isLast = true): boolean {
    this.#beforeWrite(key.length + value.length)
    return this.#database.putSync(key, value, isLast ? appendOptions : insertOptions)
  }

  /**
   * Queues a put or delete for {@link LmdbEnvironment.write}, which reports any failure.
   * @internal
   */
  queueWrite(key: Uint8Array, value: Uint8Array | undefined): void {
    void (value === undefined ? this.#database.remove(key) : this.#database.put(key, value))
  }

  /** Deletes `key` in the current write transaction, and returns whether it existed. */
  remove(key: Uint8Array): boolean {
    checkKey('key', key)
    const database = this.#database
    this.#beforeWrite(0)
    return database.removeSync(key)
  }

  /**
   * Returns copies of the first `limit` keys of `range`, in ascending order.
   *
   * @param limit A non-negative safe integer, or `Infinity`.
   */
  keys(range: LmdbKeyRange, limit: number): Uint8Array[] {
    checkRange(range)
    if (limit !== Number.POSITIVE_INFINITY && !(Number.isSafeInteger(limit) && limit >= 0))
      throw invalidArgument('limit', 'a non-negative integer or Infinity', limit)
    return withCorruptionErrors(this.#name, () => this.firstKeys(range, limit))
  }

  /**
   * Like {@link keys}, but leaves LMDB's errors for the caller to classify.
   * @internal
   */
  firstKeys(range: LmdbKeyRange, limit: number): Uint8Array[] {
    if (limit === 0) return []
    const bound = limit > 0xffff_ffff ? {} : { limit }
    const keys = this.#database.getKeys({ start: range.from, end: range.to, ...bound, ...this.#readOptions })
    return Array.from(this.#iterate(keys), copyKey)
  }

  /**
   * Yields the keys of `range` in ascending order. Each is valid until the next. Finish or close the iterator in the
   * same tick.
   * @internal
   */
  keysAscending(range: LmdbKeyRange): Iterable<Uint8Array> {
    return this.#iterate(this.#database.getKeys({ start: range.from, end: range.to, ...this.#readOptions }))
  }

  /**
   * Yields copies of the keys in descending order. Finish or close the iterator in the same tick.
   * @internal
   */
  *keysDescending(range: LmdbKeyRange): Generator<Uint8Array, void, undefined> {
    // Without an explicit `end`, lmdb-js skips keys whose first byte is less than 5.
    const bounds = { start: range.to, end: range.from, inclusiveEnd: true, reverse: true }
    for (const key of this.#iterate(this.#database.getKeys({ ...bounds, ...this.#readOptions }))) {
      if (compareBytes(key, range.to) < 0) yield copyKey(key)
    }
  }

  /**
   * Searches for the place of `start`, and yields the entries from there to the end, or in reverse those before
   * it. They are yielded as stored, without comparing keys, so that a damaged key cannot hide its entry.
   * @internal
   */
  entriesFrom(start: Uint8Array, reverse: boolean): Iterable<LmdbEntry> {
    // Skip only the entry that the search finds. `exclusiveStart` would also skip one that it failed to find.
    const offset = reverse && this.peek(start) !== undefined ? 1 : 0
    // An explicit `end` keeps lmdb-js from skipping keys whose first byte is less than 5.
    const bounds = { start, end: undefined, reverse, offset }
    return this.#iterate(this.#database.getRange({ ...bounds, ...this.#readOptions }))
  }

  /**
   * Calls `visit` for each key of `range` in ascending order until it returns false. The value is valid
   * until the next call into LMDB. It is `undefined` if a scanned key cannot be looked up.
   *
   * @returns A copy of the key at which `visit` returned false, or `undefined` at the end of the range.
   * @internal
   */
  peekEach(
    range: LmdbKeyRange,
    visit: (key: Uint8Array, value: Uint8Array | undefined) => boolean,
  ): Uint8Array | undefined {
    for (const key of this.keysAscending(range)) {
      if (!visit(key, this.peek(key))) return copyKey(key)
    }
    return undefined
  }

  /** Returns the number of keys. */
  count(): number {
    return this.#database.getStats().entryCount
  }

  /**
   * Deletes the database in the current transaction, and closes it.
   * @internal
   */
  drop(): void {
    this.#database.dropSync()
    this.#handle = undefined
  }

  /**
   * Frees the handle. Idempotent.
   * @internal
   */
  close(): void {
    void this.#handle?.close()
    this.#handle = undefined
  }

  /**
   * Drops the handle, which closing the environment frees.
   * @internal
   */
  detach(): void {
    this.#handle = undefined
  }

  /** lmdb-js leaves a cursor open if moving it fails, which would keep its read transaction from ending. */
  *#iterate<T>(cursor: Iterable<T>): Generator<T, void, undefined> {
    let iterator: Iterator<T> | undefined
    try {
      iterator = cursor[Symbol.iterator]()
      for (let step = iterator.next(); step.done !== true; step = iterator.next()) yield step.value
    } catch (error) {
      throw this.#failRead(error)
    } finally {
      iterator?.return?.()
    }
  }

  /** Replaces the read transaction, like `lookUp` in native.ts. */
  #failRead(error: unknown): unknown {
    this.#handle?.resetReadTxn()
    // Callers classify errors by their code, which this one lacks.
    return isInvalidLength(error) ? toCorruptionError(this.#name, error) : error
  }

  /** LMDB gives a freed handle to the next database, so a stale one would access that database. */
  get #database(): NativeDatabase {
    if (this.#handle === undefined) throw new ClosedError('store', this.#name)
    return this.#handle
  }
}

/**
 * lmdb-js accepts a string too, but stores its characters as zeros, so that strings of one length are one
 * key.
 */
function checkKey(argument: string, key: unknown, minBytes = 1): void {
  checkBytes(argument, key, 'a Uint8Array, such as Buffer.from(text)')
  if (key.length >= minBytes && key.length <= maxKeyBytes) return
  throw invalidArgument(argument, `a length of ${minBytes} to ${maxKeyBytes} bytes`, key.length)
}

function checkRange(range: LmdbKeyRange): void {
  checkFields('range', range, rangeFields)
  checkKey('range.from', range.from, 0)
  // lmdb-js would take an empty end for no end.
  checkKey('range.to', range.to)
  if (compareBytes(range.from, range.to) > 0)
    throw new InvalidArgumentError(
      'range',
      'Invalid range: expected from <= to in byte order, but from is greater',
    )
}

function copyKey(key: Uint8Array): Uint8Array {
  return new Uint8Array(key)
}

function rejectWrite(): never {
  throw new AssertionError({ message: 'database writes must run inside LmdbEnvironment.transact' })
}
