import { maxHeapArrayBytes } from './heap-arrays.ts'

/** Orders two arrays as `Buffer.compare` does, and returns -1, 0 or 1. Unlike that function, it is safe for small arrays. */
export function compareBytes(left: Uint8Array, right: Uint8Array): number {
  const length = Math.min(left.length, right.length)
  // biome-ignore lint/nursery/noJsRestrictedProperties: Neither array is on the heap.
  if (length > maxHeapArrayBytes) return Buffer.compare(left, right)
  for (let at = 0; at < length; at++)
    if (left[at] !== right[at]) return (left[at] as number) < (right[at] as number) ? -1 : 1
  return Math.sign(left.length - right.length)
}
