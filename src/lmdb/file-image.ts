/**
 * A point-in-time image of a data file: the saved meta pages followed by all other pages, including free
 * ones.
 *
 * LMDB's compacting copy is not used, because lmdb 3.5.6 crashes when one of the first transactions on such a
 * copy modifies a few hundred pages (`mdb_page_alloc` uses the key of a failed free list lookup).
 */
import { createReadStream } from 'node:fs'
import type { DataFile } from './data-file.ts'

const chunkBytes = 1024 * 1024

/**
 * Streams the image in chunks. The caller must hold a read transaction that matches the meta pages until the
 * stream ends, so that no page is reused. `assertHeld` must throw if that transaction has ended.
 */
export async function* readImage(
  path: string,
  { metaPages, pageCount, pageSize }: DataFile,
  assertHeld: () => void,
): AsyncGenerator<Uint8Array, void, undefined> {
  yield metaPages
  const range = { start: metaPages.length, end: pageCount * pageSize - 1, highWaterMark: chunkBytes }
  for await (const chunk of createReadStream(path, range)) {
    assertHeld()
    yield chunk
  }
}
