/** Copies borrowed chunks, which are otherwise valid only until the next is requested. */

export function copyChunks(chunks: Iterable<Uint8Array>): Uint8Array[] {
  return Array.from(chunks, (chunk) => new Uint8Array(chunk))
}

export function concatChunks(chunks: Iterable<Uint8Array>): Buffer {
  return Buffer.concat(copyChunks(chunks))
}
