/**
 * Reads the pages of LMDB's trees from a data file, without LMDB.
 *
 * The offsets match lmdb 3.5.12 on 64-bit little-endian machines (`MDB_page`, `MDB_node` and `MDB_db` in mdb.c).
 */

import { type OpenFile, readFullySync } from '../../base/files/index.ts'

export const maxPageSize = 65_536

/** Offsets in a page, in a node of a tree, and in the record that describes a tree. */
export const page = { transaction: 8, flags: 18, nodeTableBytes: 20, nodeTable: 24 } as const
const node = { valueBytes: 0, flags: 4, keyBytes: 6, key: 8 } as const
export const tree = { root: 40 } as const
export const flags = { branchPage: 1, overflowNode: 1, treeNode: 2 } as const
/** The root of an empty tree. */
export const noPage: number = 2 ** 64

/** Where the trees of a data file begin. */
export interface Trees {
  readonly pageSize: number
  /** The root pages of the free list, and of the root database. */
  readonly roots: readonly [free: number, main: number]
}

/**
 * Walks every tree of a file that ends before its last page. That can be healthy: if a transaction outgrows the
 * preallocated space and then frees its last pages again, LMDB never writes them.
 */
export function hasEveryUsedPage(file: OpenFile, { pageSize, roots }: Trees): boolean {
  const filePages = Math.floor(file.statSync().size / pageSize)
  const pending = [...roots]
  for (let visited = 0, number = pending.pop(); number !== undefined; number = pending.pop()) {
    if (number === noPage) continue
    // A damaged tree can have a cycle.
    if (number >= filePages || ++visited > filePages) return false
    const bytes = readPage(file, number, pageSize)
    for (const { child, nodeFlags, value } of nodesOf(bytes)) {
      if (child !== undefined) pending.push(child)
      else if (nodeFlags & flags.treeNode) pending.push(readU64(bytes, value + tree.root))
      // A large value is stored as its first page, a transaction ID and its number of pages.
      else if (
        nodeFlags & flags.overflowNode &&
        readU64(bytes, value) + readU64(bytes, value + 16) > filePages
      )
        return false
    }
  }
  return true
}

/** The node of a branch has a `child` page, and that of a leaf a `value`. `key` and `value` are offsets in the page. */
interface TreeNode {
  readonly child: number | undefined
  readonly nodeFlags: number
  readonly key: number
  readonly value: number
  readonly valueBytes: number
}

export function* nodesOf(bytes: Buffer): Generator<TreeNode, void, undefined> {
  const isBranch = (bytes.readUInt16LE(page.flags) & flags.branchPage) !== 0
  for (let slot = 0; slot < bytes.readUInt16LE(page.nodeTableBytes); slot += 2) {
    const at = page.nodeTable + bytes.readUInt16LE(page.nodeTable + slot)
    yield {
      child: isBranch ? bytes.readUIntLE(at, 6) : undefined,
      nodeFlags: bytes.readUInt16LE(at + node.flags),
      key: at + node.key,
      value: at + node.key + bytes.readUInt16LE(at + node.keyBytes),
      valueBytes: bytes.readUInt32LE(at + node.valueBytes),
    }
  }
}

/** Pads the page with zeros, so that no offset in a damaged page is out of bounds. */
export function readPage(file: OpenFile, number: number, pageSize: number): Buffer {
  const bytes = Buffer.alloc(3 * maxPageSize)
  readFullySync(file, bytes.subarray(0, pageSize), number * pageSize)
  return bytes
}

export function readU64(bytes: Buffer, offset: number): number {
  return Number(bytes.readBigUInt64LE(offset))
}
