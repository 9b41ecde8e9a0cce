import { expect } from 'vitest'

/** Checks that each array is alone in its `ArrayBuffer`, and that each can be given away. That empties them. */
export function expectOwnMemory(arrays: readonly (Uint8Array | undefined)[]): void {
  const lengths = arrays.map((bytes) => bytes?.length ?? 'missing')
  const moved = arrays.map((bytes) => {
    const buffer = bytes?.buffer as ArrayBuffer
    const { byteLength } = structuredClone(buffer, { transfer: [buffer] })
    return buffer.byteLength === 0 ? byteLength : 'not transferred'
  })
  expect(moved).toEqual(lengths)
}
