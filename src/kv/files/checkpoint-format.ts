/**
 * The bytes of a checkpoint: the pages of the two maps that a state is made of, then an index that says where they are. So a page can be
 * read by itself, when one of its keys is needed.
 *
 * A page is rows as `row-codec.ts` encodes them, the same as in memory. The index has for each page u32 length, u32 checksum, u16 length of
 * its first key, and that key; a page of no bytes ends a map. After both maps comes the membership, if there is one. Numbers are
 * big-endian, checksums CRC-32.
 */

import { TimeSlice } from '../../base/index.ts'
import { crc32, type GrowingMemory } from '../../codec/index.ts'
import { decodeMembership, encodeMembership } from '../core/membership-codec.ts'
import { rowHeaderBytes } from '../core/row-codec.ts'
import type { Membership } from '../core/values.ts'
import type { FilePart } from './checkpoint-reader.ts'
import { RowPage } from './row-page.ts'
import { RowTree } from './row-tree.ts'

export const checkpointVersion = 2

const pieceBytes = 1024 * 1024
const labelHeaderBytes = 10
const noBytes = new Uint8Array()

/**
 * The pages of `maps`, which must not change meanwhile, about 1 MiB of them at a time, and not copied. Adds to `index` where they are.
 * The event loop has its turn every few milliseconds.
 */
export async function* encodePages(
  maps: readonly RowTree[],
  index: GrowingMemory,
): AsyncGenerator<Uint8Array[], void, undefined> {
  const piece: Uint8Array[] = []
  let bytes = 0
  const slice = new TimeSlice()
  for (const map of maps) {
    for (const page of map.pages()) {
      piece.push(page.bytes)
      bytes += page.usedBytes
      addLabel(index, page.bytes, page.row(0).key)
      if (bytes >= pieceBytes) {
        yield piece.splice(0)
        bytes = 0
      }
      if (slice.isOver) await slice.next()
    }
    addLabel(index, noBytes, noBytes)
  }
  yield piece
}

export function addMembership(index: GrowingMemory, membership: Membership): void {
  index.append(encodeMembership(membership))
}

function addLabel(index: GrowingMemory, page: Uint8Array, firstKey: Uint8Array): void {
  const at = index.take(labelHeaderBytes)
  index.memory.writeUInt32BE(page.length, at)
  index.memory.writeUInt32BE(crc32(page, 0), at + 4)
  index.memory.writeUInt16BE(firstKey.length, at + 8)
  index.append(firstKey)
}

/** Reads an index from its beginning to its end. */
export class IndexReader {
  readonly #index: Buffer
  #at = 0
  #offset = 0

  constructor(index: Buffer) {
    this.#index = index
  }

  /** The next map, which has `rows` rows. It calls `read` when it needs a page. The event loop has its turn every few milliseconds. */
  async map(rows: number, read: (page: FilePart) => Uint8Array): Promise<RowTree> {
    const keys: string[] = []
    const pages: RowPage[] = []
    const from = this.#offset
    const slice = new TimeSlice()
    for (let page = this.#page(); page.bytes > 0; page = this.#page()) {
      keys.push(page.first)
      pages.push(RowPage.unread(read.bind(undefined, page)))
      if (slice.isOver) await slice.next()
    }
    return RowTree.of(keys, pages, { rows, bytes: this.#offset - from - rows * rowHeaderBytes })
  }

  /** What comes after the pages of all maps. */
  membership(): Membership | undefined {
    return decodeMembership(this.#index.subarray(this.#at))
  }

  #page(): FilePart & { readonly first: string } {
    const [index, at, offset] = [this.#index, this.#at, this.#offset]
    const bytes = index.readUInt32BE(at)
    const key = at + labelHeaderBytes
    this.#at = key + index.readUInt16BE(at + 8)
    this.#offset += bytes
    return {
      offset,
      bytes,
      checksum: index.readUInt32BE(at + 4),
      first: index.toString('latin1', key, this.#at),
    }
  }
}
