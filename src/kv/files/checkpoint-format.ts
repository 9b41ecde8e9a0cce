/**
 * The checkpoint file format: the pages of the row tree, the pages of the expiry index, and then a page index
 * that lets each page be loaded on demand.
 *
 * A page is a sequence of rows encoded by `row-codec.ts`, exactly as in memory. Each page index entry is:
 *
 *     u32 page length | u32 CRC-32 | u16 key length | first key of the page
 *
 * An entry with a page length of 0 ends a tree. Integers are big-endian.
 */

import { TimeSlice } from '../../base/index.ts'
import { crc32, type GrowingBuffer } from '../../codec/index.ts'
import { rowHeaderBytes } from '../core/row-codec.ts'
import type { FileExtent } from './checkpoint-reader.ts'
import { RowPage } from './row-page.ts'
import { RowTree } from './row-tree.ts'

const chunkBytes = 1024 * 1024
const indexEntryHeaderBytes = 10
const noBytes = new Uint8Array()

/**
 * Yields the pages of `trees` in zero-copy chunks of about 1 MiB, and appends their entries to `index`. Lets
 * the event loop run every few milliseconds. The trees must not change during the iteration.
 */
export async function* encodePages(
  trees: readonly RowTree[],
  index: GrowingBuffer,
): AsyncGenerator<Uint8Array[], void, undefined> {
  const chunk: Uint8Array[] = []
  let bytes = 0
  const slice = new TimeSlice()
  for (const tree of trees) {
    for (const page of tree.pages()) {
      chunk.push(page.bytes)
      bytes += page.usedBytes
      addIndexEntry(index, page.bytes, page.row(0).key)
      if (bytes >= chunkBytes) {
        yield chunk.splice(0)
        bytes = 0
      }
      if (slice.isOver) await slice.next()
    }
    addIndexEntry(index, noBytes, noBytes)
  }
  yield chunk
}

function addIndexEntry(index: GrowingBuffer, page: Uint8Array, firstKey: Uint8Array): void {
  const at = index.reserve(indexEntryHeaderBytes)
  index.buffer.writeUInt32BE(page.length, at)
  index.buffer.writeUInt32BE(crc32(page, 0), at + 4)
  index.buffer.writeUInt16BE(firstKey.length, at + 8)
  index.append(firstKey)
}

/** Parses a page index sequentially. */
export class IndexReader {
  readonly #index: Buffer
  #indexOffset = 0
  #pageOffset = 0

  constructor(index: Buffer) {
    this.#index = index
  }

  /**
   * Builds the next tree, which holds `rows` rows and loads its pages lazily through `read`. Yields to the
   * event loop every few milliseconds.
   */
  async tree(rows: number, read: (page: FileExtent) => Uint8Array): Promise<RowTree> {
    const keys: string[] = []
    const pages: RowPage[] = []
    const from = this.#pageOffset
    const slice = new TimeSlice()
    for (let page = this.#nextEntry(); page.bytes > 0; page = this.#nextEntry()) {
      keys.push(page.firstKey)
      pages.push(RowPage.lazy(read.bind(undefined, page)))
      if (slice.isOver) await slice.next()
    }
    return RowTree.fromPages(keys, pages, { rows, bytes: this.#pageOffset - from - rows * rowHeaderBytes })
  }

  #nextEntry(): FileExtent & { readonly firstKey: string } {
    const [index, at, offset] = [this.#index, this.#indexOffset, this.#pageOffset]
    const bytes = index.readUInt32BE(at)
    const key = at + indexEntryHeaderBytes
    this.#indexOffset = key + index.readUInt16BE(at + 8)
    this.#pageOffset += bytes
    return {
      offset,
      bytes,
      checksum: index.readUInt32BE(at + 4),
      firstKey: index.toString('latin1', key, this.#indexOffset),
    }
  }
}
