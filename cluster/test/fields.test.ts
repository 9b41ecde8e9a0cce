import { expect, test } from 'vitest'
import { encodeFields, FieldReader } from '../src/base/fields.ts'

test.each([0, 3])('reads a final field of %i bytes', (length) => {
  const field = new Uint8Array(length).fill(7)
  const reader = new FieldReader(encodeFields([field]))
  expect(reader.bytes()).toEqual(field)
  expect(reader.isAtEnd).toBe(true)
})

test.each([9, -8, 0.5, Number.NaN, Number.POSITIVE_INFINITY])(
  'rejects length %d with 8 bytes left',
  (length) => {
    expect(() => new FieldReader(encodeFields([length, 0])).bytes()).toThrow(RangeError)
  },
)
