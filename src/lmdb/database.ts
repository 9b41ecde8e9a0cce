/**
 * One named database of an environment: binary keys in byte order, binary values. It can be written to only inside
 * {@link LmdbEnvironment.transact}.
 */
import { AssertionError } from 'node:assert/strict'
import type { NativeDatabase, NativeTransaction } from './native.ts'

export interface KeyRange {
  /** Inclusive. */
  readonly from: Uint8Array
  /** Exclusive. */
  readonly to: Uint8Array
}

export interface DatabaseAccess {
  /** Everything is read as of this. Default: as it is when it is read. */
  readonly asOf?: NativeTransaction
  /** Called before something is written, with the most that the file may grow by. Throws unless it may. Default: it may not. */
  readonly beforeWrite?: (bytes: number) => void
}

/** Most that LMDB copies, splits or adds to store one key, besides its value. */
const bytesPerKey = 3 * 4096
const atTheEnd = { append: true } as const

export class LmdbDatabase {
  readonly #database: NativeDatabase
  readonly #reading: { readonly transaction?: NativeTransaction }
  readonly #beforeWrite: (bytes: number) => void

  constructor(database: NativeDatabase, { asOf, beforeWrite = outsideOfTransaction }: DatabaseAccess = {}) {
    this.#database = database
    this.#reading = asOf ? { transaction: asOf } : {}
    this.#beforeWrite = beforeWrite
  }

  /** The value under `key`, valid until the next call: LMDB lends its own memory. */
  peek(key: Uint8Array): Uint8Array | undefined {
    // lmdb-js returns one large shared Buffer with an overridden `length`, which Node 24 and native code
    // ignore.
    const shared = this.#database.getBinaryFast(key, this.#reading)
    return shared?.subarray(0, shared.length)
  }

  /** A copy of the value under `key`. */
  get(key: Uint8Array): Uint8Array | undefined {
    const value = this.peek(key)
    return value && new Uint8Array(value)
  }

  put(key: Uint8Array, value: Uint8Array): void {
    this.#beforeWrite(bytesToWrite(value))
    if (!this.#database.putSync(key, value)) throw refusal()
  }

  /** Adds a key above all others, which LMDB need not search a place for. False: there is one that is not below, and nothing was added. */
  append(key: Uint8Array, value: Uint8Array): boolean {
    // Twice, as a page may be left half empty.
    this.#beforeWrite(2 * (key.length + value.length + 64))
    return this.#database.putSync(key, value, atTheEnd)
  }

  /** Part of {@link LmdbEnvironment.transactLater}, which is told of a failure. */
  writeLater(key: Uint8Array, value: Uint8Array | undefined): void {
    void (value === undefined ? this.#database.remove(key) : this.#database.put(key, value))
  }

  /** Returns whether the key was there. */
  remove(key: Uint8Array): boolean {
    this.#beforeWrite(bytesToWrite(undefined))
    return this.#database.removeSync(key)
  }

  /** {@link remove} of a key whose neighbours go as well: the pages that they were on are given back, and need not be copied. */
  removeNeighbour(key: Uint8Array): boolean {
    const value = this.peek(key)
    if (value === undefined) return false
    this.#beforeWrite(16 + value.length / 256)
    return this.#database.removeSync(key)
  }

  /** The first `limit` keys of `range`, ascending, as `decode` has them. Default: copies. */
  keys(range: KeyRange, limit: number): Uint8Array[]
  keys<T>(range: KeyRange, limit: number, decode: (key: Uint8Array) => T): T[]
  keys(range: KeyRange, limit: number, decode: (key: Uint8Array) => unknown = copyOf): unknown[] {
    if (limit === 0) return []
    const bound = limit > 0xffff_ffff ? {} : { limit }
    const keys = this.#database.getKeys({ start: range.from, end: range.to, ...bound, ...this.#reading })
    return Array.from(keys, (key) => decode(key))
  }

  /** The keys of `range`, from the greatest down, as they are asked for. Copies. To be read to the end, or left, in one turn. */
  *keysDown(range: KeyRange): Generator<Uint8Array, void, undefined> {
    // Without an `end` lmdb-js leaves out keys that begin with a byte below 5.
    const bounds = { start: range.to, end: range.from, inclusiveEnd: true, reverse: true }
    for (const key of this.#database.getKeys({ ...bounds, ...this.#reading })) {
      if (Buffer.compare(key, range.to) < 0) yield copyOf(key)
    }
  }

  /** The keys of `range`, ascending, as they are asked for. Copies. To be read to the end, or left, in one turn. */
  *keysUp(range: KeyRange): Generator<Uint8Array, void, undefined> {
    for (const key of this.#database.getKeys({ start: range.from, end: range.to, ...this.#reading })) {
      yield copyOf(key)
    }
  }

  /**
   * Lends the keys of `range` and the values under them, ascending, until `take` refuses one: both are valid until it returns. A value
   * that is listed and not there is `undefined`. Returns a copy of the key that was refused; `undefined`: there are no more.
   */
  lend(
    range: KeyRange,
    take: (key: Uint8Array, value: Uint8Array | undefined) => boolean,
  ): Uint8Array | undefined {
    for (const key of this.#database.getKeys({ start: range.from, end: range.to, ...this.#reading })) {
      if (!take(key, this.peek(key))) return copyOf(key)
    }
    return undefined
  }

  /** How many keys there are. */
  count(): number {
    return this.#database.getStats().entryCount
  }
}

/** Most that the file may grow by when `value` is put, or without one a key is removed. */
export function bytesToWrite(value: Uint8Array | undefined): number {
  return bytesPerKey + (value?.length ?? 0)
}

function copyOf(key: Uint8Array): Uint8Array {
  return new Uint8Array(key)
}

function outsideOfTransaction(): never {
  throw new AssertionError({ message: 'a database is written to inside LmdbEnvironment.transact' })
}

function refusal(): Error {
  return new AssertionError({ message: 'LMDB refused to put a key without saying why' })
}
