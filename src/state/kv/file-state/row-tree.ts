/**
 * A copy-on-write B+ tree of rows, with leaf pages outside the V8 heap. Writes modify pages in place, so the
 * garbage collector has no per-row objects to trace or move.
 *
 * Copying a tree takes constant time: nodes are reference-counted, and a shared node is cloned before it is
 * modified. This gives checkpoints and readers a stable view while batches are applied.
 *
 * Parameters named `text` are keys as Latin-1 strings, with one character per byte.
 */

import { strict as assert } from 'node:assert'
import { partitionPoint } from '../../../base/index.ts'
import { keyToString, type Row } from '../commands/values.ts'
import { overheadBytes, PagePool, pageBytes, RowPage, rowFootprint } from './row-page.ts'

const maxChildren = 64

interface Branch {
  /** Number of branches or trees that reference this branch. A shared branch must not be modified. */
  refCount: number
  /** The lower bound of each child's keys. The first child also holds all keys below its bound. */
  readonly keys: string[]
  /** Either all pages or all branches. No child is empty. */
  readonly children: Node[]
}

type Node = Branch | RowPage

/** A range of keys, given as Latin-1 strings. */
export interface TreeRange {
  /** Inclusive lower bound. Default: unbounded. */
  readonly from?: string | undefined
  /** Exclusive upper bound. Default: unbounded. */
  readonly to?: string | undefined
  readonly reverse?: boolean | undefined
}

export class RowTree {
  #pool = new PagePool()
  /** The root, or `undefined` after {@link release}. */
  #top: Branch | undefined = createBranch([], [])
  #size = 0
  #bytes = 0

  get size(): number {
    return this.#size
  }

  /** Total size of all keys and values. */
  get bytes(): number {
    return this.#bytes
  }

  /** Looks up a row. Its value is valid until the tree changes. */
  get(key: Uint8Array, text: string): Row | undefined {
    let node: Node | undefined = this.#root
    while (node !== undefined && !(node instanceof RowPage)) node = node.children[findChild(node, text)]
    if (node === undefined) return undefined
    const { position, isFound } = node.find(text)
    return isFound ? node.row(position, key) : undefined
  }

  /**
   * Stores a copy of `row`, or deletes the key if `row` is `undefined`. The row must not point into this
   * tree's pages.
   */
  set(text: string, row: Row | undefined): void {
    this.#top = makeWritable(this.#root)
    this.#setInBranch(this.#top, text, row)
    this.#setRoot(this.#top)
    // Pages are at least half full on average, so this keeps enough spares to clone every page once.
    this.#pool.trim(2 * (this.#bytes + this.#size * overheadBytes))
  }

  /**
   * Calls `visit` with a zero-copy view of each row in the range, in order, until it returns false. The tree
   * must not change during the walk.
   */
  walk(range: TreeRange, visit: (row: Row) => boolean): void {
    const { from, to, reverse } = range
    for (const page of this.pages(range)) {
      const low = from === undefined ? 0 : page.find(from).position
      const high = to === undefined ? page.count : page.find(to).position
      for (let step = 0; step < high - low; step++)
        if (!visit(page.row(reverse ? high - 1 - step : low + step))) return
    }
  }

  /** Yields the pages that may overlap `range`, in order. The tree must not change meanwhile. */
  pages(range: TreeRange = {}): Iterable<RowPage> {
    return subtreePages(this.#root, range)
  }

  /** Returns an independent copy in constant time. */
  copy(): RowTree {
    const copy = new RowTree()
    this.#root.refCount += 1
    copy.#top = this.#root
    copy.#pool = this.#pool
    copy.#size = this.#size
    copy.#bytes = this.#bytes
    return copy
  }

  /** Returns unshared pages to the pool. The tree cannot be used afterwards. Idempotent. */
  release(): void {
    if (this.#top !== undefined) this.#release(this.#top)
    this.#top = undefined
  }

  get #root(): Branch {
    assert(this.#top !== undefined, 'the tree must not be used after it was released')
    return this.#top
  }

  #setRoot(root: Branch): void {
    this.#top = root
    while (this.#top.children.length > maxChildren) this.#top = splitBranch(this.#top)
  }

  /** Writes to the subtree of an unshared branch. The caller must handle an empty or overfull result. */
  #setInBranch(branch: Branch, text: string, row: Row | undefined): void {
    const at = findChild(branch, text)
    const child = branch.children[at] ?? new RowPage(0)
    if (child instanceof RowPage) {
      const pages = this.#setInPage(child, text, row)
      if (pages === undefined) return
      replaceChild(branch, at, pages)
      for (let left = at + pages.length - 1; left >= at - 1; left--) this.#merge(branch, left)
      return
    }
    const subtree = makeWritable(child)
    branch.children[at] = subtree
    this.#setInBranch(subtree, text, row)
    const { length } = subtree.children
    if (length === 0 || length > maxChildren) replaceChild(branch, at, splitBranch(subtree).children)
  }

  /**
   * Writes to a page and returns its replacements. Returns `undefined` if the page stays in place and has not
   * shrunk, so that no merge is needed.
   */
  #setInPage(page: RowPage, text: string, row: Row | undefined): RowPage[] | undefined {
    const { position: from, isFound } = page.find(text)
    const to = isFound ? from + 1 : from
    if (row === undefined && !isFound) return undefined
    const rowDelta = (row === undefined ? 0 : 1) - (to - from)
    const byteDelta = (row === undefined ? 0 : rowFootprint(row)) - page.footprint(from, to)
    this.#size += rowDelta
    this.#bytes += byteDelta - rowDelta * overheadBytes
    if (page.isRegular && page.count + rowDelta > 0 && page.usedBytes + byteDelta <= pageBytes) {
      const changed = this.#pool.makeWritable(page)
      changed.splice(from, to, row)
      return changed === page && byteDelta >= 0 ? undefined : [changed]
    }
    // Split at the insertion point instead of the middle, so that sequential inserts produce full pages.
    const pages: RowPage[] = []
    if (from > 0) pages.push(this.#pool.slice(page, 0, from))
    if (row !== undefined) pages.push(this.#pool.allocate(row))
    if (to < page.count) pages.push(this.#pool.slice(page, to, page.count))
    this.#pool.release(page)
    return pages
  }

  /** Merges children `at` and `at + 1` if they fit in one page, to keep the average fill above 50%. */
  #merge(branch: Branch, at: number): void {
    if (at < 0) return
    const [left, right] = branch.children.slice(at, at + 2) as RowPage[]
    if (!left?.isRegular || !right?.isRegular || left.usedBytes + right.usedBytes > pageBytes) return
    const merged = this.#pool.makeWritable(left)
    merged.append(right.bytes)
    this.#pool.release(right)
    branch.children[at] = merged
    replaceChild(branch, at + 1, [])
  }

  #release(node: Node): void {
    if (node instanceof RowPage) this.#pool.release(node)
    else if (--node.refCount === 0) for (const child of node.children) this.#release(child)
  }
}

function createBranch(keys: string[], children: Node[]): Branch {
  return { refCount: 1, keys, children }
}

/** Returns `branch` if it is unshared. Otherwise releases it and returns a private copy. */
function makeWritable(branch: Branch): Branch {
  if (branch.refCount === 1) return branch
  branch.refCount -= 1
  for (const child of branch.children) child.refCount += 1
  return createBranch([...branch.keys], [...branch.children])
}

/** Distributes the children evenly over as few branches as possible, and returns a new parent for them. */
function splitBranch({ keys, children }: Branch): Branch {
  const childrenPerBranch = Math.ceil(children.length / Math.ceil(children.length / maxChildren))
  const branches: Branch[] = []
  for (let at = 0; at < children.length; at += childrenPerBranch)
    branches.push(
      createBranch(keys.slice(at, at + childrenPerBranch), children.slice(at, at + childrenPerBranch)),
    )
  return createBranch(branches.map(firstKey), branches)
}

function replaceChild({ keys, children }: Branch, at: number, nodes: readonly Node[]): void {
  keys.splice(at, 1, ...nodes.map((node, position) => (position === 0 ? (keys[at] ?? '') : firstKey(node))))
  children.splice(at, 1, ...nodes)
}

function firstKey(node: Node): string {
  return node instanceof RowPage ? keyToString(node.row(0).key) : (node.keys[0] as string)
}

/** Returns the position of the child whose key range contains `text`. */
function findChild({ keys }: Branch, text: string): number {
  return partitionPoint(keys, (key) => key <= text, 1) - 1
}

function* subtreePages(branch: Branch, range: TreeRange): Generator<RowPage, void, undefined> {
  const { from, to, reverse } = range
  const low = from === undefined ? 0 : findChild(branch, from)
  const high = to === undefined ? branch.keys.length : findChild(branch, to) + 1
  const children = branch.children.slice(low, high)
  for (const child of reverse ? children.reverse() : children) {
    if (child instanceof RowPage) yield child
    else yield* subtreePages(child, range)
  }
}
