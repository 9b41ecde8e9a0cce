import { expect, test } from 'vitest'
import { Slab } from '../../../src/base/codec/index.ts'

test('a clone of a part of a slab reveals nothing that was in its memory before', () => {
  const slabBytes = 8192
  // The allocator decides when it reuses memory, so free enough of it, and look at many blocks.
  for (let round = 0; round < 1000; round++) {
    const secret = Buffer.alloc(slabBytes, 0xff)
    structuredClone(undefined, { transfer: [secret.buffer] })
    const block = structuredClone(new Slab(slabBytes).copy(Uint8Array.of(1))).buffer
    expect(new Uint8Array(block).includes(0xff)).toBe(false)
  }
})
