import assert from 'node:assert/strict'
import { crc32 as zlibCrc32 } from 'node:zlib'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { crc32, crc32OfRange } from '../../../src/base/codec/checksum.ts'
import { propertyParameters } from '../../support/property-parameters.ts'

const bytes = fc.oneof(fc.uint8Array({ maxLength: 40 }), fc.uint8Array({ maxLength: 300 }))
const seed = fc.nat({ max: 2 ** 32 - 1 })

test('crc32OfRange() matches crc32() for any range and seed', async () => {
  const property = fc.property(fc.uint8Array({ maxLength: 130, size: 'max' }), seed, (input, initial) => {
    const view = new DataView(Uint8Array.of(1, 2, ...input, 3).buffer, 1)
    assert.equal(crc32OfRange(view, 1, 1 + input.length, initial), crc32(input, initial))
  })
  await fc.assert(property, propertyParameters(500))
})

test('crc32() matches zlib for any non-empty input and seed', async () => {
  await fc.assert(
    fc.property(
      bytes.filter(({ length }) => length > 0),
      seed,
      (input, initial) => {
        // `subarray` moves the input out of the heap. See `heap-arrays.ts`.
        assert.equal(crc32(input, initial), zlibCrc32(input.subarray(), initial))
      },
    ),
    propertyParameters(3000),
  )
})

test('crc32() returns the seed for empty input, even without backing memory', async () => {
  // zlib returns 0 in that case, which would make a stored empty value unreadable.
  const emptyArrays = [new Uint8Array(0), structuredClone(new Uint8Array(0)), new Uint8Array(3).subarray(3)]
  await fc.assert(
    fc.property(fc.constantFrom(...emptyArrays), seed, (input, initial) =>
      assert.equal(crc32(input, initial), initial),
    ),
    propertyParameters(200),
  )
})

test('incremental and one-shot checksums are equal', async () => {
  await fc.assert(
    fc.property(bytes, bytes, seed, (first, second, initial) => {
      assert.equal(crc32(second, crc32(first, initial)), crc32(Buffer.concat([first, second]), initial))
    }),
    propertyParameters(1000),
  )
})

test('crc32() does not move a small array out of the heap, which can abort Node.js inside zlib', () => {
  const arrays = Array.from({ length: 50_000 }, () => new Uint8Array(64))
  const before = process.memoryUsage().arrayBuffers
  for (const array of arrays) crc32(array, 0)
  expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(arrays.length)
})
