/**
 * Encodes a sequence of fields. A number is a little-endian float64, and a byte array is prefixed with its
 * length in the same format.
 */

export class FieldReader {
  readonly #bytes: Uint8Array
  readonly #view: DataView
  #offset = 0

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  }

  get isAtEnd(): boolean {
    return this.#offset === this.#bytes.length
  }

  number(): number {
    this.#offset += 8
    return this.#view.getFloat64(this.#offset - 8, true)
  }

  /**
   * Reads a length-prefixed byte array. The result is a copy.
   *
   * @throws {RangeError} If the length is invalid or exceeds the remaining input.
   */
  bytes(): Uint8Array {
    const length = this.number()
    const remaining = this.#bytes.length - this.#offset
    if (!Number.isInteger(length) || length < 0 || length > remaining)
      throw new RangeError(`Invalid field length ${length}: expected an integer from 0 to ${remaining}`)
    this.#offset += length
    return new Uint8Array(this.#bytes.subarray(this.#offset - length, this.#offset))
  }

  list<T>(item: () => T): T[] {
    const items: T[] = []
    for (let left = this.number(); left > 0; left--) items.push(item())
    return items
  }
}

export function encodeFields(fields: readonly (number | Uint8Array)[]): Uint8Array {
  const length = fields.reduce<number>(
    (sum, field) => sum + 8 + (typeof field === 'number' ? 0 : field.length),
    0,
  )
  const bytes = new Uint8Array(length)
  const view = new DataView(bytes.buffer)
  let offset = 0
  for (const field of fields) {
    view.setFloat64(offset, typeof field === 'number' ? field : field.length, true)
    offset += 8
    if (typeof field === 'number') continue
    bytes.set(field, offset)
    offset += field.length
  }
  return bytes
}
