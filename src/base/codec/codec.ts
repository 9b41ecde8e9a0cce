/** The pluggable serialization interface and its built-in implementations. */
import { isUint8Array } from 'node:util/types'
// This build has state of its own. The usual entry points share their size limits and extensions with the application.
import { Decoder, Encoder } from 'cbor-x/index-no-eval'
import { toEncodable } from './cbor-encodable.ts'
import { findCborError, type TextItem } from './cbor-well-formed.ts'

/**
 * Serializes an engine's values. `decode(encode(value))` must equal `value`, and each value must decode
 * independently of all others.
 *
 * If `encode` throws, the write is rejected before anything is stored. If `decode` throws, the store throws
 * a `CorruptionError` that points to the codec, with that error as its `cause`. Both must be synchronous: the
 * store throws `InvalidArgumentError` if one returns a promise.
 */
export interface Codec<T> {
  /**
   * Identifies the encoding, in 1 to 255 bytes of UTF-8. Raft and Paxos storage record it with the first
   * value, and from then on refuse a codec with another name. Default: `custom`.
   */
  readonly name?: string | undefined
  /** Returns the bytes that represent `value`. Throws if it cannot be encoded. */
  encode(value: T): Uint8Array
  /** Decodes one value. The codec owns `bytes`, which need not be a `Buffer`, and may retain it. */
  decode(bytes: Uint8Array): T
}

/**
 * Creates a CBOR (RFC 8949) codec based on cbor-x. The record extension is disabled so that no value depends
 * on a structure defined by an earlier one.
 *
 * Supports primitives, plain objects, arrays, `Uint8Array`, `Map`, `Set`, `Date` and `bigint`. A `Buffer`
 * decodes as a `Uint8Array`, an array hole as `undefined`, and -0 as 0. Values may be nested 500 levels deep.
 * The tag of a `Map`, `Set`, `Date`, `Uint8Array` or large `bigint` counts as one level. Values may come from
 * another realm, as under Jest.
 *
 * `encode` throws for anything else, including class instances, functions, lone surrogates, a property named
 * `__proto__`, objects with more than 65,535 properties and bigints over 4 KiB. It also throws as soon as it finds
 * more than 257 MiB of data. `decode` throws unless the input is exactly one supported value.
 */
export function createCborCodec<T>(): Codec<T> {
  const codec = createTransientCborCodec<T>()
  return { ...codec, encode: (value) => new Uint8Array(codec.encode(value)) }
}

/** Like {@link createCborCodec}, but `encode` returns a view of a buffer that cbor-x shares. Copy it at once. */
export function createTransientCborCodec<T>(): Codec<T> {
  const encoder = new Encoder({ useRecords: false })
  // By default, the byte strings of a value would share one buffer, and transferring one would empty the others.
  const decoder = new Decoder({ useRecords: false, copyBuffers: true })

  // cbor-x strips a leading U+FEFF from some strings, depending on their length. Give each affected string a
  // second one to strip.
  function protectBoms(bytes: Uint8Array, texts: readonly TextItem[]): Uint8Array {
    const chunks: Uint8Array[] = []
    let copied = 0
    for (const { header, start, end } of texts) {
      const text = Buffer.from(bytes.subarray(start, end)).toString()
      if (decoder.decode(bytes.subarray(header, end)) === text) continue
      chunks.push(bytes.subarray(copied, header), new Uint8Array(encoder.encode(`\ufeff${text}`)))
      copied = end
    }
    return new Uint8Array(Buffer.concat([...chunks, bytes.subarray(copied)]))
  }

  return {
    name: 'cbor',
    encode: (value) => {
      const bytes = encoder.encode(toEncodable(value))
      // Validate the output too, because a getter or an iterator can return one value to `toEncodable` and
      // another to the encoder. A committed entry that cannot be decoded would stop every node.
      assertValidCbor(bytes)
      return bytes
    },
    decode: (bytes) => {
      const bomTexts: TextItem[] = []
      assertValidCbor(bytes, bomTexts)
      return decoder.decode(bomTexts.length === 0 ? bytes : protectBoms(bytes, bomTexts)) as T
    },
  }
}

function assertValidCbor(bytes: Uint8Array, bomTexts?: TextItem[]): void {
  const error = findCborError(bytes, bomTexts)
  if (error !== undefined) throw new Error(`Invalid CBOR: ${error}`)
}

/** The identity codec, for values that are already bytes. It does not copy. */
export const bytesCodec: Codec<Uint8Array> = {
  name: 'bytes',
  encode: (value) => {
    if (!isUint8Array(value)) throw new TypeError('Invalid value: expected a Uint8Array')
    return value
  },
  decode: (bytes) => bytes,
}
