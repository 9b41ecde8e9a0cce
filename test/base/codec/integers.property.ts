import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { test } from 'vitest'
import { compareBytes, readU32, readU64, writeU32, writeU64 } from '../../../src/base/codec/index.ts'
import { propertyParameters } from '../../support/property-parameters.ts'

const edges = [0, 1, 255, 256, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 2 ** 32 + 1, 2 ** 52, Number.MAX_SAFE_INTEGER]
const index = fc.oneof(fc.maxSafeNat(), fc.nat({ max: 1000 }), fc.constantFrom(...edges))

function encode(value: number): Buffer {
  const bytes = Buffer.alloc(8)
  writeU64(bytes, 0, value)
  return bytes
}

test('writeU64() writes eight big-endian bytes', async () => {
  await fc.assert(
    fc.property(index, (value) => {
      const expected = Buffer.alloc(8)
      expected.writeBigUInt64BE(BigInt(value))
      assert.deepEqual(encode(value), expected)
    }),
    propertyParameters(2000),
  )
})

test('readU64() is the inverse of writeU64()', async () => {
  await fc.assert(
    fc.property(index, (value) => assert.equal(readU64(encode(value), 0), value)),
    propertyParameters(2000),
  )
})

test('encoded integers sort in numeric order', async () => {
  await fc.assert(
    fc.property(index, index, (a, b) => {
      assert.equal(compareBytes(encode(a), encode(b)), Math.sign(a - b))
    }),
    propertyParameters(2000),
  )
})

test('values of 2^53 and above never decode as safe integers', async () => {
  await fc.assert(
    fc.property(fc.bigInt({ min: 2n ** 53n, max: 2n ** 64n - 1n }), (value) => {
      const bytes = Buffer.alloc(8)
      bytes.writeBigUInt64BE(value)
      assert.equal(Number.isSafeInteger(readU64(bytes, 0)), false)
    }),
    propertyParameters(2000),
  )
})

test('a u32 round-trips at any offset without changing adjacent bytes', async () => {
  await fc.assert(
    fc.property(fc.nat({ max: 2 ** 32 - 1 }), fc.nat({ max: 4 }), (value, offset) => {
      const bytes = Buffer.alloc(8, 0xaa)
      const expected = Buffer.alloc(8, 0xaa)
      expected.writeUInt32BE(value, offset)
      writeU32(bytes, offset, value)
      assert.deepEqual(bytes, expected)
      assert.equal(readU32(bytes, offset), value)
    }),
    propertyParameters(1000),
  )
})
