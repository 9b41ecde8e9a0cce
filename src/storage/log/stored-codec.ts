/**
 * A codec whose name is stored with the first value that it encodes. Another codec would misread those
 * values, or report a healthy log as corrupt.
 */

import { isDeepStrictEqual } from 'node:util'
import { isUint8Array } from 'node:util/types'
import { deserialize, serialize } from 'node:v8'
import type { Codec } from '../../base/codec/index.ts'
import { compareBytes } from '../../base/codec/index.ts'
import {
  checkObject,
  checkSynchronous,
  formatValue,
  InvalidArgumentError,
  invalidArgument,
  messageOf,
} from '../../base/index.ts'
import type { DeferrableOp, LogStore } from './log-store.ts'
import { type ReservedKey, writeReserved } from './reserved-keys.ts'

const defaultName = 'custom'
const maxNameBytes = 255
/** Our own codecs, which never make bytes smaller. */
const uncompressedNames = ['bytes', 'cbor']

export class StoredCodec<T> {
  readonly #log: LogStore
  readonly #key: ReservedKey
  readonly #codec: Codec<T>
  readonly #name: string
  #isRecorded: boolean

  /**
   * @param key The metadata key of the codec's name.
   * @param option The name of the option that supplied `codec`, for errors.
   * @throws {InvalidArgumentError} If `codec` is invalid, or the log was written with another.
   */
  constructor(log: LogStore, key: ReservedKey, option: string, codec: Codec<T>) {
    checkCodec(option, codec)
    this.#log = log
    this.#key = key
    this.#codec = codec
    this.#name = codec.name ?? defaultName
    const recorded = readCodecName(log, key)
    this.#isRecorded = recorded !== undefined
    if (recorded === undefined || recorded === this.#name) return
    throw new InvalidArgumentError(
      option,
      `Cannot use the codec "${this.#name}" with log "${log.name}": it was written with the codec ` +
        `"${recorded}". Pass that codec as the option "${option}"`,
    )
  }

  /** Returns the operations that must accompany encoded values: none once the name is stored. */
  recordingOps(): DeferrableOp[] {
    this.#isRecorded ||= readCodecName(this.#log, this.#key) !== undefined
    return this.#isRecorded ? [] : [writeReserved(this.#key, Buffer.from(this.#name))]
  }

  /**
   * Encodes `value`. The result is valid only until the next call, because a codec may reuse its buffer.
   * @param nameAt Returns the name of the argument at `position`, for an error.
   * @throws {InvalidArgumentError} If `value` is `undefined`, or the codec throws or does not return bytes.
   */
  encode(value: T, nameAt: (position: number) => string, position = 0): Uint8Array {
    // `undefined` usually comes from a missing argument, a misspelled property or a hole in an array. CBOR
    // can encode it, and would turn that mistake into an entry.
    if (value === undefined) throw invalidArgument(nameAt(position), 'a value to store', value)
    try {
      const bytes = this.#codec.encode(value)
      if (isUint8Array(bytes)) return bytes
      checkSynchronous('codec.encode', bytes)
      throw new TypeError(`it returned ${formatValue(bytes)} instead of a Uint8Array`)
    } catch (cause) {
      const argument = nameAt(position)
      throw new InvalidArgumentError(
        argument,
        `Cannot store ${argument}: the codec failed to encode ${formatValue(value)} (${messageOf(cause)}); nothing was written`,
        { cause },
      )
    }
  }

  /**
   * Returns a lower bound on the size of values, so that too many can be refused before any is copied. It counts
   * only bytes, because the size of other values is known once they are encoded.
   */
  minBytesOf<Item>(items: readonly Item[], valueIn: (item: Item) => unknown): number {
    if (!uncompressedNames.includes(this.#name) || !Array.isArray(items)) return 0
    let bytes = 0
    for (const item of items) {
      // The encoder refuses the first hole, and a sparse array can have billions.
      if (item === undefined) break
      const value = valueIn(item)
      if (value instanceof Uint8Array) bytes += value.length
    }
    return bytes
  }

  decode(bytes: Uint8Array): T {
    return this.#codec.decode(bytes)
  }

  /**
   * Returns whether two encodings stand for the same value. A codec may encode one value in several ways, as CBOR
   * does for the properties of an object in another order. No bytes equal an empty `Uint8Array`.
   *
   * @param encoded The result of {@link encode}.
   */
  isSameValue(stored: Uint8Array, encoded: Uint8Array): boolean {
    if (compareBytes(stored, encoded) === 0) return true
    try {
      // The codec owns what it decodes, and may reuse the buffer of `encoded` when it is called again.
      const copies = [new Uint8Array(stored), new Uint8Array(encoded)]
      const [a, b] = copies.map((bytes) => (bytes.length === 0 ? bytes : this.#codec.decode(bytes)))
      return isDeepStrictEqual(a, b) && !this.#differInPrivate(a as T, b as T)
    } catch {
      // Nothing shows that they are the same. A read of the stored entry reports the codec's error.
      return false
    }
  }

  /**
   * Deep equality ignores the private fields of a class, so only the codec can tell such values apart. It cannot if
   * it encodes the same object differently each time, as with a nonce.
   */
  #differInPrivate(a: T, b: T): boolean {
    // This copy keeps plain data as it is, also a `Buffer`, and turns an instance into a plain object.
    const isPlainData = isDeepStrictEqual(a, deserialize(serialize(a)))
    if (isPlainData) return false
    const [first, again, other] = [a, a, b].map((value) => new Uint8Array(this.#codec.encode(value)))
    return isDeepStrictEqual(first, again) && !isDeepStrictEqual(first, other)
  }
}

/** Returns the codec name that is stored under `key`, if any. */
export function readCodecName(log: LogStore, key: string): string | undefined {
  const bytes = log.getMeta(key)
  return bytes && Buffer.from(bytes).toString()
}

/** @throws {InvalidArgumentError} If `codec` does not implement {@link Codec}. */
export function checkCodec(option: string, codec: unknown): void {
  const expected = '{ name, encode, decode }'
  checkObject(option, codec, expected)
  const { name = defaultName, encode, decode } = codec as Codec<unknown>
  if (typeof encode !== 'function' || typeof decode !== 'function')
    throw invalidArgument(option, expected, codec)
  const bytes = typeof name === 'string' && name.isWellFormed() ? Buffer.byteLength(name) : 0
  if (bytes < 1 || bytes > maxNameBytes)
    throw invalidArgument(`${option}.name`, `a string of 1 to ${maxNameBytes} bytes of UTF-8`, name)
}
