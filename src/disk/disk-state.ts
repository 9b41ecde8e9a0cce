/**
 * The model of durability, shared by `SimulatedDisk` and the strace recorder. Each file and directory has a
 * durable state, a visible state, and the changes between the two. As in POSIX, only a flush orders changes.
 */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { join } from 'node:path'
import { Content } from './content.ts'

/** Identifies a file or directory independently of its names. */
export type Inode = number

/** The inode of the root directory in every {@link DiskState}. */
export const rootInode: Inode = 0

/** The unit that a disk writes atomically. */
export const sectorBytes = 512

/** The rules for what a power failure can leave. `posix` allows every outcome that `ext4` does. */
export type FileSystemModel = 'posix' | 'ext4'

type Mutation =
  | { readonly kind: 'data'; readonly offset: number; readonly bytes: Uint8Array }
  | { readonly kind: 'size'; readonly size: number }
  /** Sets a directory entry, or removes it if `target` is `undefined`. */
  | { readonly kind: 'name'; readonly name: string; readonly target: Inode | undefined }

/** A change that a power failure can undo independently of all others. */
export type DiskChange = Mutation & {
  readonly node: Inode
  /** Position in call order. The two halves of a rename share a number, which makes it atomic. */
  readonly number: number
  /** The originating system call, for reports. */
  readonly text: string
  readonly isDurable: boolean
  /** Its flush failed. The kernel has marked the pages clean, so no later flush writes them. */
  readonly hasFailed: boolean
}

/** A name in a directory. */
export interface Link {
  readonly directory: Inode
  readonly name: string
}

/**
 * The surviving part of a change: all of it, some sectors of a write (numbered from its first), or the size
 * in bytes that a growing file had reached.
 */
export type Survival = 'whole' | ReadonlySet<number> | number

/** Keyed by change number. Absent changes are lost. */
export type Survivors = ReadonlyMap<number, Survival>

type Names = ReadonlyMap<string, Inode>
type State = Content | Names

interface DiskNode {
  readonly durable: State
  /**
   * In call order. A durable change stays here while an earlier one is pending, because it may overwrite it.
   */
  readonly changes: readonly DiskChange[]
  readonly visible: State
}

/** A disk at one point in time. Immutable: every operation returns a new state. */
export class DiskState {
  readonly #nodes: ReadonlyMap<Inode, DiskNode>
  /** The number that the next change gets. */
  readonly changeCount: number
  /** The change count at the last flush that committed ext4's journal. */
  readonly committedCount: number

  private constructor(nodes: ReadonlyMap<Inode, DiskNode>, changeCount: number, committedCount: number) {
    this.#nodes = nodes
    this.changeCount = changeCount
    this.committedCount = committedCount
  }

  /** Returns a disk that holds only a durable root directory. */
  static empty(): DiskState {
    return new DiskState(new Map([[rootInode, durableNode(new Map())]]), 0, 0)
  }

  /** Returns the changes that a power failure could undo, in order. Omits unreachable files. */
  pending(): DiskChange[] {
    const changes: DiskChange[] = []
    for (const node of this.#reachable())
      for (const change of this.#get(node).changes) if (!change.isDurable) changes.push(change)
    return changes.sort((a, b) => a.number - b.number)
  }

  /** Returns the disk with its durable changes and the pending ones in `survivors`. */
  afterPowerLoss(survivors: Survivors): DiskState {
    const nodes = new Map(this.#nodes)
    for (const [number, { durable, changes }] of this.#nodes) {
      if (changes.length === 0) continue
      let state = durable
      for (const change of changes) {
        const survival = change.isDurable ? 'whole' : survivors.get(change.number)
        if (survival !== undefined) state = apply(state, change, survival)
      }
      // Data beyond the surviving size is lost.
      nodes.set(number, durableNode(state instanceof Content ? state.resize(state.size) : state))
    }
    return new DiskState(nodes, this.changeCount, this.committedCount)
  }

  /** Returns the nearest outcome that `model` allows, by adding the changes that must persist with `chosen`. */
  complete(chosen: Survivors, model: FileSystemModel): Survivors {
    if (model === 'posix') return chosen
    const names = this.pending().filter(({ kind }) => kind === 'name')
    const last = names.findLastIndex(({ number }) => number < this.committedCount || chosen.has(number))
    return new Map([...chosen, ...names.slice(0, last + 1).map(({ number }) => [number, 'whole'] as const)])
  }

  /** Returns the visible entries of a directory. */
  namesIn(node: Inode): Names {
    return this.#get(node).visible as Names
  }

  /** Returns the visible content of a file, or `undefined` for a directory. */
  contentOf(node: Inode): Content | undefined {
    const { visible } = this.#get(node)
    return visible instanceof Content ? visible : undefined
  }

  /** Walks the visible tree, parents first. Paths are relative to the root. */
  *paths(
    directory: Inode = rootInode,
    path = '',
  ): Generator<Link & { readonly path: string; readonly node: Inode }> {
    for (const [name, node] of [...this.namesIn(directory)].sort(([a], [b]) => (a < b ? -1 : 1))) {
      const inner = join(path, name)
      yield { directory, name, path: inner, node }
      if (this.contentOf(node) === undefined) yield* this.paths(node, inner)
    }
  }

  /** Hashes the visible tree. */
  hash(): string {
    const hash = createHash('sha1')
    for (const { path, node } of this.paths())
      hash.update(`${path}\0`).update(this.contentOf(node)?.hash() ?? 'directory')
    return hash.digest('base64')
  }

  /** Adds a file or directory whose name is not durable yet. `text` describes the change in reports. */
  create(directory: Inode, name: string, state: State, text: string): DiskState {
    const node = this.changeCount + 1
    return this.#with(node, durableNode(state)).setName(directory, name, node, text)
  }

  /** Creates an empty file without a name, as `O_TMPFILE` does. */
  createUnlinked(): readonly [DiskState, Inode] {
    const node = this.changeCount + 1
    return [this.#with(node, durableNode(new Content()), node), node]
  }

  /** Links `name` to `target`, or unlinks it if `target` is `undefined`. */
  setName(directory: Inode, name: string, target: Inode | undefined, text: string): DiskState {
    return this.#change(directory, { kind: 'name', name, target }, text)
  }

  /**
   * Adds the new name and removes the old one. Neither change is durable yet.
   * @param replacement The inode that takes the old name, as with `RENAME_EXCHANGE`. Default: none.
   */
  rename(from: Link, to: Link, text: string, replacement?: Inode): DiskState {
    const linked = this.setName(to.directory, to.name, this.namesIn(from.directory).get(from.name), text)
    const removal = { kind: 'name', name: from.name, target: replacement } as const
    return linked.#change(from.directory, removal, text, this.changeCount)
  }

  /** Sets a file's size in bytes. The change is not durable yet. */
  resize(file: Inode, size: number, text: string): DiskState {
    return size === this.contentOf(file)?.size ? this : this.#change(file, { kind: 'size', size }, text)
  }

  /** Retains `bytes`, which must not change afterwards. */
  write(file: Inode, offset: number, bytes: Uint8Array, text: string): DiskState {
    const size = this.contentOf(file)?.size ?? 0
    const written = this.#change(file, { kind: 'data', offset, bytes }, text)
    return written.resize(file, Math.max(size, offset + bytes.length), `${text}, the new size`)
  }

  /** Makes the covered changes durable, except those whose flush failed earlier. */
  flush(covers: (change: DiskChange) => boolean): DiskState {
    const flushed = this.#update(covers, (change) => ({ ...change, isDurable: true }))
    return new DiskState(flushed.#nodes, this.changeCount, this.changeCount)
  }

  /**
   * Records a failed flush. Covered data never becomes durable, and sizes wait for the next flush. Names
   * count as written, because a file system that cannot write them stops all writes.
   */
  failFlush(covers: (change: DiskChange) => boolean): DiskState {
    return this.#update(covers, (change) => ({
      ...change,
      isDurable: change.kind === 'name',
      hasFailed: change.kind === 'data',
    }))
  }

  /** Frees the memory of files that are neither `open` nor reachable after any crash. */
  collectGarbage(open: readonly Inode[]): DiskState {
    const nodes = new Map([...this.#reachable(), ...open].map((node) => [node, this.#get(node)]))
    return new DiskState(nodes, this.changeCount, this.committedCount)
  }

  #reachable(): Set<Inode> {
    const reached = new Set([rootInode])
    for (const node of reached) {
      const { durable, changes } = this.#get(node)
      if (durable instanceof Content) continue
      for (const target of durable.values()) reached.add(target)
      for (const change of changes)
        if (change.kind === 'name' && change.target !== undefined) reached.add(change.target)
    }
    return reached
  }

  #get(node: Inode): DiskNode {
    const found = this.#nodes.get(node)
    assert(found !== undefined, 'the inode exists')
    return found
  }

  #with(number: Inode, node: DiskNode, changeCount = this.changeCount): DiskState {
    return new DiskState(new Map(this.#nodes).set(number, node), changeCount, this.committedCount)
  }

  #change(node: Inode, mutation: Mutation, text: string, number = this.changeCount): DiskState {
    const { durable, changes, visible } = this.#get(node)
    const change = { node, number, text, isDurable: false, hasFailed: false, ...mutation }
    const after = { durable, changes: [...changes, change], visible: apply(visible, change) }
    return this.#with(node, after, Math.max(this.changeCount, number + 1))
  }

  #update(covers: (change: DiskChange) => boolean, update: (change: DiskChange) => DiskChange): DiskState {
    const chosen = new Set<number>()
    for (const { changes } of this.#nodes.values())
      for (const change of changes) {
        if (change.isDurable || change.hasFailed) continue
        if (covers(change)) chosen.add(change.number)
      }
    const nodes = new Map(this.#nodes)
    for (const [number, node] of this.#nodes) {
      if (!node.changes.some((change) => chosen.has(change.number))) continue
      const changes = node.changes.map((change) => (chosen.has(change.number) ? update(change) : change))
      const firstPending = changes.findIndex(({ isDurable }) => !isDurable)
      if (firstPending < 0) nodes.set(number, durableNode(node.visible))
      else {
        const durable = changes
          .splice(0, firstPending)
          .reduce((state, change) => apply(state, change), node.durable)
        nodes.set(number, { durable, changes, visible: node.visible })
      }
    }
    return new DiskState(nodes, this.changeCount, this.committedCount)
  }
}

function durableNode(state: State): DiskNode {
  return { durable: state, changes: [], visible: state }
}

function apply(state: State, change: DiskChange, survival: Survival = 'whole'): State {
  if (change.kind === 'name') {
    const names = new Map(state as Names)
    if (change.target === undefined) names.delete(change.name)
    else names.set(change.name, change.target)
    return names
  }
  const content = state as Content
  if (typeof survival === 'number') return content.resize(Math.max(content.size, survival))
  if (change.kind === 'size') return content.resize(change.size)
  const { offset, bytes } = change
  if (survival === 'whole') return content.write(offset, bytes)
  const first = Math.floor(offset / sectorBytes)
  let torn = content
  for (const start of survival) {
    // Write each run of sectors at once, because every write copies the block table.
    if (survival.has(start - 1)) continue
    let end = start + 1
    while (survival.has(end)) end += 1
    const from = Math.max(offset, (first + start) * sectorBytes)
    torn = torn.write(from, bytes.subarray(from - offset, (first + end) * sectorBytes - offset))
  }
  return torn
}
