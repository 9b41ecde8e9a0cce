/** Limits of the codec. All but the last apply to both encoding and decoding, so that every stored value can be read back. */
interface CborLimits {
  /** The maximum nesting depth, which keeps the recursive decoder from overflowing the stack. */
  readonly depth: number
  /** The maximum number of properties per object. The encoder writes the count in 16 bits. */
  readonly properties: number
  /** The maximum size of a bigint, because decoding takes quadratic time. */
  readonly bigintBytes: number
  /** The size beyond which a value is not encoded. A message that carries the largest entry is still within it. */
  readonly encodedBytes: number
}

export const cborLimits: CborLimits = Object.freeze({
  depth: 500,
  properties: 65_535,
  bigintBytes: 4096,
  encodedBytes: 257 * 2 ** 20,
})
