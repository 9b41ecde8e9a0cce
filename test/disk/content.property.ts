/** Compares the immutable structures of the disk model with plain ones, in every version that they have had. */
import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { test } from 'vitest'
import { compareBytes } from '../../src/base/codec/index.ts'
import { Content } from '../../src/disk/index.ts'
import { SortedMap } from '../../src/disk/sorted-map.ts'
import { propertyParameters } from '../support/property-parameters.ts'

test('a sorted map behaves like a sorted array', async () => {
  const step = fc.tuple(fc.constantFrom('with', 'with', 'with', 'without', 'below', 'rest'), fc.nat(40))
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 100, size: 'max' }), (steps) => {
      let [map, keys] = [SortedMap.empty<number, number>(), [] as number[]]
      const versions = steps.map(([kind, key]) => {
        const [below, above] = [keys.filter((other) => other < key), keys.filter((other) => other > key)]
        if (kind === 'with') [map, keys] = [map.with(key, key), [...below, key, ...above]]
        else if (kind === 'without') [map, keys] = [map.without(key), [...below, ...above]]
        else if (kind === 'below') [map, keys] = [map.split(key)[0], below]
        else [map, keys] = [map.split(key)[1], keys.slice(below.length)]
        return { map, keys }
      })
      for (const { map, keys } of versions) {
        assert.deepEqual([map.values(), map.values(3), map.firstKey()], [keys, keys.slice(-3), keys[0]])
        for (let key = 0; key <= 40; key++) assert.equal(map.get(key), keys.includes(key) ? key : undefined)
      }
    }),
    propertyParameters(100),
  )
})

test('the bytes and the hash of a content do not depend on how it was written', async () => {
  const position = fc.oneof(fc.nat(10_000), fc.constantFrom(0, 4096, 8192))
  const step = fc.record({
    offset: position,
    length: fc.oneof(fc.nat(100), position),
    value: fc.nat(2),
    isResize: fc.nat(5).map((number) => number === 0),
    isHashed: fc.nat(9).map((number) => number === 0),
  })
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 80, size: 'max' }), (steps) => {
      const plain = Buffer.alloc(20_000)
      let content = new Content(5000)
      const versions = steps.map(({ offset, length, value, isResize, isHashed }) => {
        if (isResize) {
          if (offset <= content.size) plain.fill(0, offset)
          content = content.resize(offset)
        } else {
          const bytes = Buffer.alloc(length, value)
          plain.set(bytes, offset)
          content = content.write(offset, bytes)
          bytes.fill(9)
        }
        if (isHashed) content.hash()
        return { content, bytes: Buffer.from(plain.subarray(0, content.size)) }
      })
      const hashes = new Set<string>()
      for (const { content, bytes } of versions.reverse()) {
        assert.deepEqual(content.hash(), new Content(bytes.length).write(0, bytes).hash())
        assert(compareBytes(content.read(0, plain.length), bytes) === 0)
        hashes.add(content.hash().toString('hex'))
      }
      assert.equal(hashes.size, new Set(versions.map(({ bytes }) => bytes.toString('latin1'))).size)
    }),
    propertyParameters(50),
  )
})
