import type { Inode } from './disk-change.ts'
import { SortedMap } from './sorted-map.ts'

interface Entry {
  readonly name: string
  readonly node: Inode
  readonly position: number
}

/** The immutable entries of a directory. Versions share the unchanged ones. */
export class Directory {
  #entries = SortedMap.empty<string, Entry>()
  #nextPosition = 0

  /** Returns the inode that `name` refers to, if any. */
  get(name: string): Inode | undefined {
    return this.#entries.get(name)?.node
  }

  /** Links `name` to `node`, or unlinks it if `node` is `undefined`. */
  with(name: string, node: Inode | undefined): Directory {
    const position = this.#entries.get(name)?.position ?? this.#nextPosition
    const next = new Directory()
    next.#entries =
      node === undefined ? this.#entries.without(name) : this.#entries.with(name, { name, node, position })
    next.#nextPosition = this.#nextPosition + 1
    return next
  }

  /** Returns the entries in the order in which they were added. */
  entries(): (readonly [name: string, node: Inode])[] {
    return this.#entries
      .values()
      .sort((a, b) => a.position - b.position)
      .map(({ name, node }) => [name, node])
  }
}
