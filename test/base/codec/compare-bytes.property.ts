import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { compareBytes } from '../../../src/base/codec/compare-bytes.ts'
import { propertyParameters } from '../../support/property-parameters.ts'

test('compareBytes() matches Buffer.compare() after a common prefix of any length', async () => {
  const [prefix, suffix] = [fc.uint8Array({ maxLength: 130, size: 'max' }), fc.uint8Array({ maxLength: 3 })]
  const property = fc.property(prefix, suffix, suffix, (common, first, second) => {
    const [left, right] = [Uint8Array.of(...common, ...first), Buffer.concat([common, second])]
    // biome-ignore lint/nursery/noJsRestrictedProperties: `subarray` moves both arrays out of the heap.
    assert.equal(compareBytes(left, right), Buffer.compare(left.subarray(), right.subarray()))
  })
  await fc.assert(property, propertyParameters(2000))
})

test('compareBytes() does not move a small array out of the heap, which can abort Node.js', () => {
  const [arrays, large] = [Array.from({ length: 50_000 }, () => new Uint8Array(64)), new Uint8Array(100)]
  const before = process.memoryUsage().arrayBuffers
  for (const array of arrays) assert.equal(compareBytes(array, large) + compareBytes(large, array), 0)
  expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(arrays.length)
})
