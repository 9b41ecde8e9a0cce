/**
 * Reads the pages of LMDB's trees from a data file, without LMDB.
 *
 * The offsets match lmdb 3.5.12 on 64-bit little-endian machines (`MDB_page`, `MDB_node` and `MDB_db` in mdb.c).
 */

import { type OpenFile, readFullySync } from '../../base/files/index.ts'

export const maxPageSize = 65_536

/** Offsets in a page, in a node of a tree, and in the record that describes a tree. */
export const page = {
  number: 0,
  transaction: 8,
  flags: 18,
  nodeTableBytes: 20,
  firstNode: 22,
  nodeTable: 24,
} as const
const node = { valueBytes: 0, flags: 4, keyBytes: 6, key: 8 } as const
/** What a node holds in place of a large value, which has pages of its own. */
const overflow = { firstPage: 0, pageCount: 16, bytes: 24 } as const
export const tree = { root: 40, bytes: 48 } as const
export const flags = { branchPage: 1, leafPage: 2, overflowNode: 1, treeNode: 2 } as const
/** The root of an empty tree. */
export const noPage: number = 2 ** 64

/** Where the trees of a data file begin. */
export interface Trees {
  readonly pageSize: number
  /** The root pages of the free list, and of the root database. */
  readonly roots: readonly [free: number, main: number]
}

/** What a walk through the trees looks at. It always includes the free list and the root database. */
interface Search {
  includesDatabase(name: string): boolean
  accepts(bytes: Buffer, number: number): boolean
}

/** Walks every tree, and returns whether the file has all of their pages. */
export function hasEveryUsedPage(file: OpenFile, trees: Trees): boolean {
  return findBadPage(file, trees, { includesDatabase: () => true, accepts: () => true }) === undefined
}

/** Returns the number of a missing or malformed page of the free list, the root database or `database`, if any. */
export function findMalformedPage(file: OpenFile, trees: Trees, database: string): number | undefined {
  return findBadPage(file, trees, {
    includesDatabase: (name) => name === database,
    accepts: (bytes, number) => isWellFormed(bytes, number, trees.pageSize),
  })
}

function findBadPage(file: OpenFile, { pageSize, roots }: Trees, search: Search): number | undefined {
  const filePages = Math.floor(file.statSync().size / pageSize)
  const pending = [...roots]
  const visited = new Uint8Array(filePages)
  for (let number = pending.pop(); number !== undefined; number = pending.pop()) {
    if (number === noPage) continue
    // A damaged tree can have a cycle.
    if (number >= filePages || visited[number] === 1) return number
    visited[number] = 1
    const bytes = readPage(file, number, pageSize)
    if (!search.accepts(bytes, number)) return number
    for (const { child, nodeFlags, key, value } of nodesOf(bytes)) {
      if (child !== undefined) pending.push(child)
      else if (nodeFlags & flags.treeNode) {
        // lmdb-js terminates names with NUL.
        const name = bytes.toString('utf8', key, value - 1)
        if (search.includesDatabase(name)) pending.push(readU64(bytes, value + tree.root))
      } else if (nodeFlags & flags.overflowNode) {
        const end = readU64(bytes, value + overflow.firstPage) + readU64(bytes, value + overflow.pageCount)
        if (end > filePages) return number
      }
    }
  }
  return undefined
}

/**
 * Returns whether this is page `number` of a tree, and its nodes fill its end without a gap or an overlap. To change a
 * page, LMDB moves the nodes by their stored sizes. If one is wrong, it destroys the other nodes, and can overwrite
 * other memory of the process.
 */
function isWellFormed(bytes: Buffer, number: number, pageSize: number): boolean {
  // LMDB frees a page by the number that is stored in it.
  if (readU64(bytes, page.number) !== number) return false
  // Any other flag makes LMDB misread the page, or leave it out of a commit.
  const kind = bytes.readUInt16LE(page.flags)
  if (kind !== flags.branchPage && kind !== flags.leafPage) return false
  const firstNode = bytes.readUInt16LE(page.firstNode)
  if (bytes.readUInt16LE(page.nodeTableBytes) > firstNode) return false
  const nodes = Array.from(nodesOf(bytes)).sort((a, b) => a.start - b.start)
  let expected = page.nodeTable + firstNode
  for (const { child, nodeFlags, valueBytes, start, end } of nodes) {
    if (start !== expected) return false
    if (child === undefined && nodeFlags & flags.treeNode && valueBytes !== tree.bytes) return false
    // Each node begins at an even offset.
    expected = end + (end % 2)
  }
  return expected === pageSize
}

interface TreeNode {
  /** The page below a node of a branch. The node of a leaf has a value instead. */
  readonly child: number | undefined
  readonly nodeFlags: number
  readonly valueBytes: number
  /** Offsets in the page. */
  readonly start: number
  readonly key: number
  readonly value: number
  readonly end: number
}

export function* nodesOf(bytes: Buffer): Generator<TreeNode, void, undefined> {
  const isBranch = (bytes.readUInt16LE(page.flags) & flags.branchPage) !== 0
  for (let slot = 0; slot < bytes.readUInt16LE(page.nodeTableBytes); slot += 2) {
    const start = page.nodeTable + bytes.readUInt16LE(page.nodeTable + slot)
    const nodeFlags = bytes.readUInt16LE(start + node.flags)
    const valueBytes = isBranch ? 0 : bytes.readUInt32LE(start + node.valueBytes)
    const key = start + node.key
    const value = key + bytes.readUInt16LE(start + node.keyBytes)
    const end = value + (!isBranch && nodeFlags & flags.overflowNode ? overflow.bytes : valueBytes)
    const child = isBranch ? bytes.readUIntLE(start, 6) : undefined
    yield { child, nodeFlags, valueBytes, start, key, value, end }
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
