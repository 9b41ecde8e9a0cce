/**
 * V8 can keep an array of up to this size on its heap. Pass such an array to none of Node's fast native calls:
 * `zlib.crc32`, `isUtf8`, and `compare`, `equals`, `copy`, `write` and `indexOf` of `Buffer`. They move it out of the
 * heap. If that starts a garbage collection in optimized code, Node.js 26 can abort with "Lazy deopt after a fast
 * API call".
 *
 * Use `crc32`, `compareBytes` and `Uint8Array#set` instead. The result of `subarray` and the memory of a `Slab` are
 * never on the heap.
 */
export const maxHeapArrayBytes = 64
