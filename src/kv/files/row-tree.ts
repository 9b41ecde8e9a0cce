/**
 * Rows in the order of their keys: a B+ tree whose leaves are pages outside V8's heap. A write changes bytes in place, and leaves no object
 * for the garbage collector to move or to visit.
 *
 * A copy costs nothing: it shares all nodes with the original. Each node counts its users, and is copied before one of several changes it.
 * So a checkpoint or a reader has a state that stands still while batches are applied.
 */
import { strict as assert } from 'node:assert'
import { type Row, textOfKey } from '../core/values.ts'
import { PagePool } from './page-pool.ts'
import { overheadBytes, pageBytes, RowPage, roomFor } from './row-page.ts'

const childrenMax = 64

interface Branch {
  /** How many branches or trees refer to it. It must not change while there are several. */
  users: number
  /** For each child, the text of the least key that belongs in it. The first child also takes all keys below that. */
  readonly keys: string[]
  /** All pages, or all branches. None of them is empty. */
  readonly children: Node[]
}

type Node = Branch | RowPage

/** Texts of keys. */
export interface KeyRange {
  /** Default: from the first key on. */
  readonly from?: string | undefined
  /** The first key after it. Default: to the last key. */
  readonly to?: string | undefined
  readonly reverse?: boolean | undefined
}

export interface TreeCounts {
  readonly rows: number
  /** Of keys and values. */
  readonly bytes: number
}

export class RowTree {
  #pool = new PagePool()
  /** `undefined`: it was released. */
  #top: Branch | undefined = branchOf([], [])
  #size = 0
  #bytes = 0

  /** A tree of `pages`, which are in order. `keys` has the text of each one's first key. */
  static of(keys: string[], pages: RowPage[], { rows, bytes }: TreeCounts): RowTree {
    const tree = new RowTree()
    tree.#setRoot(branchOf(keys, pages))
    tree.#size = rows
    tree.#bytes = bytes
    return tree
  }

  get size(): number {
    return this.#size
  }

  /** Of keys and values. */
  get bytes(): number {
    return this.#bytes
  }

  /** The row under `key`, whose text is `text`. Its value is valid until the tree changes. */
  get(key: Uint8Array, text: string): Row | undefined {
    let node: Node | undefined = this.#root
    while (node !== undefined && !(node instanceof RowPage)) node = node.children[childFor(node, text)]
    if (node === undefined) return undefined
    const { position, isFound } = node.load().find(text)
    return isFound ? node.row(position, key) : undefined
  }

  /** Stores a copy of `row` under its key, whose text is `text`; `undefined` removes the key. The row must not be lent by this tree. */
  set(text: string, row: Row | undefined): void {
    this.#top = own(this.#root)
    this.#setBelow(this.#top, text, row)
    this.#setRoot(this.#top)
    // Pages are half full or more, so this is enough to copy each of them once.
    this.#pool.trim(2 * (this.#bytes + this.#size * overheadBytes))
  }

  /** Lends each row of the range to `visit`, in order, until it returns false. The tree must not change meanwhile. */
  walk(range: KeyRange, visit: (row: Row) => boolean): void {
    const { from, to, reverse } = range
    for (const page of this.pages(range)) {
      const low = from === undefined ? 0 : page.find(from).position
      const high = to === undefined ? page.count : page.find(to).position
      for (let step = 0; step < high - low; step++)
        if (!visit(page.row(reverse ? high - 1 - step : low + step))) return
    }
  }

  /** The pages that may have keys of the range, in order. The tree must not change meanwhile. */
  pages(range: KeyRange = {}): Iterable<RowPage> {
    return pagesBelow(this.#root, range)
  }

  /** A tree with the same rows. Changing one does not change the other. */
  copy(): RowTree {
    const copy = new RowTree()
    this.#root.users += 1
    copy.#top = this.#root
    copy.#pool = this.#pool
    copy.#size = this.#size
    copy.#bytes = this.#bytes
    return copy
  }

  /** Lets its copies use its pages again. It cannot be used afterwards. Twice is fine. */
  release(): void {
    if (this.#top !== undefined) this.#release(this.#top)
    this.#top = undefined
  }

  get #root(): Branch {
    assert(this.#top !== undefined, 'a tree is used after it was released')
    return this.#top
  }

  #setRoot(root: Branch): void {
    this.#top = root
    while (this.#top.children.length > childrenMax) this.#top = divide(this.#top)
  }

  /** `branch` has no other user. Afterwards it may have no children, or too many. */
  #setBelow(branch: Branch, text: string, row: Row | undefined): void {
    const at = childFor(branch, text)
    const child = branch.children[at] ?? new RowPage(0)
    if (child instanceof RowPage) {
      const pages = this.#setInPage(child.load(), text, row)
      if (pages === undefined) return
      replaceChild(branch, at, pages)
      for (let left = at + pages.length - 1; left >= at - 1; left--) this.#merge(branch, left)
      return
    }
    const below = own(child)
    branch.children[at] = below
    this.#setBelow(below, text, row)
    const { length } = below.children
    if (length === 0 || length > childrenMax) replaceChild(branch, at, divide(below).children)
  }

  /** Returns the pages that take the place of `page`. `undefined`: it stays, and has no more room than before. */
  #setInPage(page: RowPage, text: string, row: Row | undefined): RowPage[] | undefined {
    const { position: from, isFound } = page.find(text)
    const to = isFound ? from + 1 : from
    if (row === undefined && !isFound) return undefined
    const moreRows = (row === undefined ? 0 : 1) - (to - from)
    const moreBytes = (row === undefined ? 0 : roomFor(row)) - page.roomOf(from, to)
    this.#size += moreRows
    this.#bytes += moreBytes - moreRows * overheadBytes
    if (page.isRegular && page.count + moreRows > 0 && page.usedBytes + moreBytes <= pageBytes) {
      const changed = this.#pool.own(page)
      changed.splice(from, to, row)
      return changed === page && moreBytes >= 0 ? undefined : [changed]
    }
    // Split at the row, not in the middle: so keys that come in order fill their pages.
    const pages: RowPage[] = []
    if (from > 0) pages.push(this.#pool.partOf(page, 0, from))
    if (row !== undefined) pages.push(this.#pool.pageOf(row))
    if (to < page.count) pages.push(this.#pool.partOf(page, to, page.count))
    this.#pool.release(page)
    return pages
  }

  /** Makes one page of child `at` and the next, if they fit. So pages are more than half full on average. */
  #merge(branch: Branch, at: number): void {
    if (at < 0) return
    const [left, right] = branch.children.slice(at, at + 2) as RowPage[]
    if (!left?.isRegular || !right?.isRegular || left.usedBytes + right.usedBytes > pageBytes) return
    const merged = this.#pool.own(left)
    merged.append(right.bytes)
    this.#pool.release(right)
    branch.children[at] = merged
    replaceChild(branch, at + 1, [])
  }

  #release(node: Node): void {
    if (node instanceof RowPage) this.#pool.release(node)
    else if (--node.users === 0) for (const child of node.children) this.#release(child)
  }
}

function branchOf(keys: string[], children: Node[]): Branch {
  return { users: 1, keys, children }
}

/** Exchanges `branch` for one with the same children that the caller may change. */
function own(branch: Branch): Branch {
  if (branch.users === 1) return branch
  branch.users -= 1
  for (const child of branch.children) child.users += 1
  return branchOf([...branch.keys], [...branch.children])
}

/** Deals the children out to as few branches as can hold them, and returns a branch above these. */
function divide({ keys, children }: Branch): Branch {
  const each = Math.ceil(children.length / Math.ceil(children.length / childrenMax))
  const parts: Branch[] = []
  for (let at = 0; at < children.length; at += each)
    parts.push(branchOf(keys.slice(at, at + each), children.slice(at, at + each)))
  return branchOf(parts.map(firstKeyOf), parts)
}

function replaceChild({ keys, children }: Branch, at: number, nodes: readonly Node[]): void {
  keys.splice(at, 1, ...nodes.map((node, position) => (position === 0 ? (keys[at] ?? '') : firstKeyOf(node))))
  children.splice(at, 1, ...nodes)
}

function firstKeyOf(node: Node): string {
  return node instanceof RowPage ? textOfKey(node.row(0).key) : (node.keys[0] as string)
}

/** The position of the child that `text` belongs in. */
function childFor({ keys }: Branch, text: string): number {
  let low = 1
  let high = keys.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((keys[middle] as string) <= text) low = middle + 1
    else high = middle
  }
  return low - 1
}

function* pagesBelow(branch: Branch, range: KeyRange): Generator<RowPage, void, undefined> {
  const { from, to, reverse } = range
  const low = from === undefined ? 0 : childFor(branch, from)
  let high = to === undefined ? branch.keys.length : childFor(branch, to) + 1
  // A child that begins at `to` has nothing of the range, and is not read.
  if (high > 1 && branch.keys[high - 1] === to) high -= 1
  const children = branch.children.slice(low, high)
  for (const child of reverse ? children.reverse() : children) {
    if (child instanceof RowPage) yield child.load()
    else yield* pagesBelow(child, range)
  }
}
