/**
 * An immutable sorted map, as a treap: a search tree that random priorities keep balanced. An update copies
 * only the path to its key, so it takes logarithmic time and memory.
 * @see Seidel and Aragon 1996, "Randomized search trees"
 */

type Key = number | string

interface Branch<K, V> {
  readonly key: K
  readonly value: V
  /** At least that of each child. */
  readonly priority: number
  readonly left: Tree<K, V>
  readonly right: Tree<K, V>
}

type Tree<K, V> = Branch<K, V> | undefined

let lastPriority = 1

/** Xorshift. The priorities affect only the shape of a tree, which no method reveals. */
function nextPriority(): number {
  lastPriority ^= lastPriority << 13
  lastPriority ^= lastPriority >>> 17
  lastPriority ^= lastPriority << 5
  return lastPriority >> 1
}

export class SortedMap<K extends Key, V> {
  readonly #root: Tree<K, V>

  private constructor(root: Tree<K, V>) {
    this.#root = root
  }

  static empty<K extends Key, V>(): SortedMap<K, V> {
    return new SortedMap<K, V>(undefined)
  }

  get(key: K): V | undefined {
    let tree = this.#root
    while (tree !== undefined && tree.key !== key) tree = key < tree.key ? tree.left : tree.right
    return tree?.value
  }

  with(key: K, value: V): SortedMap<K, V> {
    return new SortedMap(insert(this.#root, key, value))
  }

  without(key: K): SortedMap<K, V> {
    return new SortedMap(remove(this.#root, key))
  }

  /** Returns the entries below `key`, and the rest. */
  split(key: K): readonly [SortedMap<K, V>, SortedMap<K, V>] {
    const [below, rest] = split(this.#root, key)
    return [new SortedMap(below), new SortedMap(rest)]
  }

  firstKey(): K | undefined {
    let tree = this.#root
    while (tree?.left !== undefined) tree = tree.left
    return tree?.key
  }

  /** Returns the values in the order of their keys, or only the last `limit` of them. */
  values(limit: number = Number.POSITIVE_INFINITY): V[] {
    const values: V[] = []
    const visit = (tree: Tree<K, V>): void => {
      if (tree === undefined || values.length >= limit) return
      visit(tree.right)
      if (values.length < limit) values.push(tree.value)
      visit(tree.left)
    }
    visit(this.#root)
    return values.reverse()
  }

  /**
   * Returns the exclusive or of the digests of all values. `cache` remembers it for each subtree, so that a
   * later version of the map visits only the paths that have changed.
   */
  digest(digestOf: (value: V) => bigint, cache: WeakMap<object, bigint>): bigint {
    const visit = (tree: Tree<K, V>): bigint => {
      if (tree === undefined) return 0n
      const digest = cache.get(tree) ?? visit(tree.left) ^ digestOf(tree.value) ^ visit(tree.right)
      cache.set(tree, digest)
      return digest
    }
    return visit(this.#root)
  }
}

function withChildren<K, V>(branch: Branch<K, V>, left: Tree<K, V>, right: Tree<K, V>): Branch<K, V> {
  return { key: branch.key, value: branch.value, priority: branch.priority, left, right }
}

function insert<K extends Key, V>(tree: Tree<K, V>, key: K, value: V): Branch<K, V> {
  if (tree === undefined) return { key, value, priority: nextPriority(), left: undefined, right: undefined }
  if (key === tree.key) return { key, value, priority: tree.priority, left: tree.left, right: tree.right }
  // Rotate the new child above its parent if it has the higher priority.
  if (key < tree.key) {
    const left = insert(tree.left, key, value)
    return left.priority > tree.priority
      ? withChildren(left, left.left, withChildren(tree, left.right, tree.right))
      : withChildren(tree, left, tree.right)
  }
  const right = insert(tree.right, key, value)
  return right.priority > tree.priority
    ? withChildren(right, withChildren(tree, tree.left, right.left), right.right)
    : withChildren(tree, tree.left, right)
}

function remove<K extends Key, V>(tree: Tree<K, V>, key: K): Tree<K, V> {
  if (tree === undefined) return undefined
  if (key === tree.key) return concatenate(tree.left, tree.right)
  return key < tree.key
    ? withChildren(tree, remove(tree.left, key), tree.right)
    : withChildren(tree, tree.left, remove(tree.right, key))
}

/** Every key of `low` must be below every key of `high`. */
function concatenate<K, V>(low: Tree<K, V>, high: Tree<K, V>): Tree<K, V> {
  if (low === undefined || high === undefined) return low ?? high
  return low.priority > high.priority
    ? withChildren(low, low.left, concatenate(low.right, high))
    : withChildren(high, concatenate(low, high.left), high.right)
}

function split<K extends Key, V>(tree: Tree<K, V>, key: K): readonly [Tree<K, V>, Tree<K, V>] {
  if (tree === undefined) return [undefined, undefined]
  if (tree.key < key) {
    const [below, rest] = split(tree.right, key)
    return [withChildren(tree, tree.left, below), rest]
  }
  const [below, rest] = split(tree.left, key)
  return [below, withChildren(tree, rest, tree.right)]
}
