/**
 * The model of durability, shared by `SimulatedDisk` and the strace recorder. Each file and directory has a
 * durable state, a visible state, and the changes between the two. As in POSIX, only a flush orders changes,
 * apart from the writes to one sector and the halves of a rename.
 *
 * A recording keeps the state after every system call, so a change must not copy or scan the whole disk.
 */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { blockBytes, Content } from './content.ts'
import { Directory } from './directory.ts'
import {
  type ChangeOrigin,
  type DiskChange,
  type Inode,
  type Mutation,
  type Survival,
  type Survivors,
  sectorBytes,
  untraced,
} from './disk-change.ts'
import { completeForExt4 } from './ext4.ts'
import { completeSectors, zeroDiscardedSectors } from './sector-order.ts'
import { SortedMap } from './sorted-map.ts'

/** The inode of the root directory in every {@link DiskState}. */
export const rootInode: Inode = 0

/** The rules for what a power failure can leave. `posix` allows every outcome that `ext4` does. */
export type FileSystemModel = 'posix' | 'ext4'

/** A name in a directory. */
export interface Link {
  readonly directory: Inode
  readonly name: string
}

/** A flush of one file or directory. */
export interface FileSync {
  readonly node: Inode
  /** Whether it is like `fdatasync`, with which ext4 need not commit the file's new names. */
  readonly isDataOnly: boolean
  /** The disk's change count when it started. */
  readonly changeCount: number
}

type State = Content | Directory

/** By change number. The removal in an atomic rename has {@link secondHalf} added to its key. */
type Changes = SortedMap<number, DiskChange>

const secondHalf = 0.5
const noChanges: Changes = SortedMap.empty()

interface DiskNode {
  readonly inode: Inode
  readonly durable: State
  readonly pending: Changes
  /**
   * Changes that became durable while an earlier change is still pending. They are kept out of `durable`,
   * because the pending change, if it survives, must be applied first so that they can overwrite it.
   */
  readonly overtaking: Changes
  readonly visible: State
  /**
   * The number of entries in reachable directories that may refer to this node after a crash. 0 if the node
   * is unreachable.
   */
  readonly references: number
  /** The disk's change count after its last explicit resize. */
  readonly resizedCount: number
  /** The disk's change count after it last got a name. */
  readonly linkedCount: number
}

/** A disk at one point in time. Immutable: every operation returns a new state. */
export class DiskState {
  // Operations assign to these fields only in a copy that they have not returned yet.
  #nodes = SortedMap.empty<Inode, DiskNode>()
  /** The pending changes of all nodes. */
  #pending = noChanges
  #changeCount = 0
  #committedCount = 0

  private constructor() {}

  /** Returns a disk that holds only a durable root directory. */
  static empty(): DiskState {
    const disk = new DiskState()
    disk.#add(rootInode, new Directory())
    disk.#addReference(rootInode, 1)
    return disk
  }

  /** The number that the next change gets. */
  get changeCount(): number {
    return this.#changeCount
  }

  /** The change count up to which flushes have certainly committed ext4's journal. */
  get committedCount(): number {
    return this.#committedCount
  }

  /**
   * Returns the changes that a power failure could undo, in order. Omits unreachable files.
   * @param limit Considers only this many of the latest ones. Default: all.
   */
  pending(limit?: number): DiskChange[] {
    return this.#pending.values(limit).filter(({ node }) => this.#get(node).references > 0)
  }

  /** Returns the disk with its durable changes, the pending ones in `chosen`, and those that they imply. */
  afterPowerLoss(chosen: Survivors): DiskState {
    const survivors = this.complete(chosen, 'posix')
    const disk = this.#copy()
    for (const inode of new Set(this.#pending.values().map(({ node }) => node))) {
      const node = this.#get(inode)
      const changes = changesOf(node)
      let state = node.visible
      const isIntact = changes.every(
        ({ isDurable, number }) => isDurable || survivors.get(number) === 'whole',
      )
      // Most files lose nothing. Sharing their content also shares its hash.
      if (!isIntact || state instanceof Directory) {
        disk.#set(inode, { pending: noChanges, overtaking: noChanges })
        disk.#persist(inode, zeroDiscardedSectors(changes, survivors), survivors)
        const { durable } = disk.#get(inode)
        // Data beyond the surviving size is lost.
        state = durable instanceof Content ? durable.resize(durable.size) : durable
      }
      disk.#set(inode, { durable: state, pending: noChanges, overtaking: noChanges, visible: state })
    }
    disk.#pending = noChanges
    return disk
  }

  /** Returns the nearest outcome that `model` allows, by adding the changes that must persist with `chosen`. */
  complete(chosen: Survivors, model: FileSystemModel): Survivors {
    const pending = this.pending()
    const survivors = new Map(
      model === 'ext4' ? completeForExt4(pending, chosen, this.#committedCount) : chosen,
    )
    const damaged = new Set<Inode>()
    for (const change of pending) {
      const isWhole = survivors.get(change.number) === 'whole'
      if (change.kind === 'data' && !isWhole) damaged.add(change.node)
      if (isWhole) for (const { number } of this.#pendingLinkOf(change)) survivors.set(number, 'whole')
    }
    for (const file of damaged) completeSectors(changesOf(this.#get(file)), survivors)
    return survivors
  }

  /** Returns the visible entries of a directory. */
  namesIn(node: Inode): Directory {
    return this.#get(node).visible as Directory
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
    const entries = this.namesIn(directory).entries()
    for (const [name, node] of entries.sort(([a], [b]) => (a < b ? -1 : 1))) {
      const inner = path === '' ? name : `${path}/${name}`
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

  /** Adds a file or an empty directory whose name is not durable yet. */
  create(directory: Inode, name: string, state: State, origin: ChangeOrigin = untraced): DiskState {
    const disk = this.#copy()
    const node = this.#changeCount + 1
    disk.#add(node, state)
    return disk.setName(directory, name, node, origin)
  }

  /** Creates an empty file without a name, as `O_TMPFILE` does. */
  createUnlinked(): readonly [DiskState, Inode] {
    const disk = this.#copy()
    disk.#changeCount += 1
    disk.#add(disk.#changeCount, new Content())
    return [disk, disk.#changeCount]
  }

  /** Links `name` to `target`, or unlinks it if `target` is `undefined`. */
  setName(
    directory: Inode,
    name: string,
    target: Inode | undefined,
    origin: ChangeOrigin = untraced,
  ): DiskState {
    return this.#change(directory, { kind: 'name', name, target }, origin)
  }

  /**
   * Adds the new name and removes the old one. Neither change is durable yet. Normally a power failure keeps
   * both changes or neither. The exception is a file that moves between directories: as on btrfs, it can end
   * up with both names until the old directory is flushed.
   * @param replacement The inode that takes the old name, as with `RENAME_EXCHANGE`. Default: none.
   */
  rename(from: Link, to: Link, origin: ChangeOrigin = untraced, replacement?: Inode): DiskState {
    const node = this.namesIn(from.directory).get(from.name) as Inode
    const linked = this.setName(to.directory, to.name, node, origin)
    const removal = { kind: 'name', name: from.name, target: replacement } as const
    const isAtomic = from.directory === to.directory || replacement !== undefined || !this.contentOf(node)
    return isAtomic
      ? linked.#change(from.directory, removal, origin, this.#changeCount + secondHalf)
      : linked.#change(from.directory, { ...removal, linkNumber: this.#changeCount }, origin)
  }

  /** Sets a file's size in bytes. The change is not durable yet. */
  resize(file: Inode, size: number, origin: ChangeOrigin = untraced): DiskState {
    if (size === this.contentOf(file)?.size) return this
    const disk = this.#change(file, { kind: 'size', size, isExplicit: true }, origin)
    disk.#set(file, { resizedCount: disk.#changeCount })
    return disk
  }

  /**
   * Like {@link resize}, but first zeroes the rest of the page in which a shrinking file ends. Linux does that,
   * and can write the zeros before the new size.
   */
  truncate(file: Inode, size: number, origin: ChangeOrigin = untraced): DiskState {
    const end = Math.min(this.contentOf(file)?.size ?? 0, Math.ceil(size / blockBytes) * blockBytes)
    if (end <= size) return this.resize(file, size, origin)
    const zeros = { kind: 'data', offset: size, bytes: Buffer.alloc(end - size), isTruncation: true } as const
    return this.#change(file, zeros, origin).resize(file, size, origin)
  }

  /** Retains `bytes`, which must not change afterwards. */
  write(file: Inode, offset: number, bytes: Uint8Array, origin: ChangeOrigin = untraced): DiskState {
    const size = offset + bytes.length
    const written = this.#change(file, { kind: 'data', offset, bytes }, origin)
    if (size <= (this.contentOf(file)?.size ?? 0)) return written
    return written.#change(file, { kind: 'size', size, isExplicit: false }, origin)
  }

  /**
   * Makes the covered changes durable, except those whose flush failed earlier.
   * @param sync Restricts the flush to one file or directory. Default: the whole disk.
   */
  flush(covers: (change: DiskChange) => boolean, sync?: FileSync): DiskState {
    const disk = this.#update(covers, sync?.node, (change) => ({ ...change, isDurable: true }))
    if (sync === undefined) return disk
    // ext4 waits for the transaction that last changed the inode. An inode's number is the change count after
    // its creation.
    const { resizedCount, linkedCount } = this.#get(sync.node)
    for (const count of [sync.node, resizedCount, sync.isDataOnly ? 0 : linkedCount])
      if (count <= sync.changeCount) disk.#committedCount = Math.max(disk.#committedCount, count)
    return disk
  }

  /**
   * Records a failed flush of the changes that `covers` selects. Their data is never made durable by a later
   * flush, whereas size changes stay pending until the next one. Directory entries are treated as durable,
   * because a file system that cannot write them stops all writes.
   */
  failFlush(covers: (change: DiskChange) => boolean): DiskState {
    return this.#update(covers, undefined, (change) => ({
      ...change,
      isDurable: change.kind === 'name',
      hasFailed: change.kind === 'data',
      failedCount: this.#changeCount,
    }))
  }

  /** Frees the memory of files that are neither `open` nor reachable after any crash. */
  collectGarbage(open: readonly Inode[]): DiskState {
    const disk = this.#copy()
    for (const { inode, references, pending } of this.#nodes.values()) {
      if (references > 0 || open.includes(inode)) continue
      disk.#nodes = disk.#nodes.without(inode)
      for (const change of pending.values()) disk.#pending = disk.#pending.without(this.#keyOf(change))
    }
    return disk
  }

  #get(inode: Inode): DiskNode {
    const found = this.#nodes.get(inode)
    assert(found !== undefined, 'the inode exists')
    return found
  }

  #keyOf(change: DiskChange): number {
    return this.#pending.get(change.number) === change ? change.number : change.number + secondHalf
  }

  /** Returns the new name, if any, that must persist with the removal of the old one. */
  #pendingLinkOf(change: DiskChange): DiskChange[] {
    if (change.kind !== 'name' || change.linkNumber === undefined) return []
    const link = this.#pending.get(change.linkNumber)
    return link === undefined ? [] : [link]
  }

  #copy(): DiskState {
    const copy = new DiskState()
    copy.#nodes = this.#nodes
    copy.#pending = this.#pending
    copy.#changeCount = this.#changeCount
    copy.#committedCount = this.#committedCount
    return copy
  }

  #change(node: Inode, mutation: Mutation, origin: ChangeOrigin, key = this.#changeCount): DiskState {
    const { pending, visible, references } = this.#get(node)
    const change = { node, number: Math.floor(key), origin, isDurable: false, hasFailed: false, ...mutation }
    const disk = this.#copy()
    disk.#changeCount = change.number + 1
    disk.#pending = this.#pending.with(key, change)
    disk.#set(node, { pending: pending.with(key, change), visible: apply(visible, change, 'whole') })
    if (change.kind === 'name' && change.target !== undefined && references > 0) {
      disk.#set(change.target, { linkedCount: disk.#changeCount })
      disk.#addReference(change.target, 1)
    }
    return disk
  }

  #update(
    covers: (change: DiskChange) => boolean,
    only: Inode | undefined,
    update: (change: DiskChange) => DiskChange,
  ): DiskState {
    const disk = this.#copy()
    const candidates = only === undefined ? this.#pending : this.#get(only).pending
    const covered = candidates.values().filter((change) => !change.hasFailed && covers(change))
    const links = covered.flatMap((change) => this.#pendingLinkOf(change))
    const touched = new Set<Inode>()
    for (const number of new Set([...links, ...covered].map(({ number }) => number)))
      for (const key of [number, number + secondHalf]) {
        const change = this.#pending.get(key)
        if (change === undefined) continue
        disk.#replace(key, update(change))
        touched.add(change.node)
      }
    for (const inode of touched) {
      const { pending, overtaking } = disk.#get(inode)
      const [settled, rest] = overtaking.split(pending.firstKey() ?? Number.POSITIVE_INFINITY)
      disk.#set(inode, { overtaking: rest })
      // A clean file shares one content, instead of holding every block twice.
      if (pending.firstKey() === undefined && this.contentOf(inode) !== undefined)
        disk.#set(inode, { durable: this.#get(inode).visible })
      else disk.#persist(inode, settled.values(), new Map())
    }
    return disk
  }

  // The remaining methods change this state in place.

  #add(inode: Inode, state: State): void {
    assert(state instanceof Content || state.entries().length === 0, 'a new directory is empty')
    this.#nodes = this.#nodes.with(inode, {
      inode,
      durable: state,
      pending: noChanges,
      overtaking: noChanges,
      visible: state,
      references: 0,
      resizedCount: 0,
      linkedCount: 0,
    })
  }

  #set(inode: Inode, fields: Partial<DiskNode>): void {
    this.#nodes = this.#nodes.with(inode, { ...this.#get(inode), ...fields })
  }

  #replace(key: number, change: DiskChange): void {
    const { pending, overtaking } = this.#get(change.node)
    if (change.isDurable) {
      this.#pending = this.#pending.without(key)
      this.#set(change.node, { pending: pending.without(key), overtaking: overtaking.with(key, change) })
      if (change.kind !== 'data') this.#committedCount = Math.max(this.#committedCount, change.number + 1)
    } else {
      this.#pending = this.#pending.with(key, change)
      this.#set(change.node, { pending: pending.with(key, change) })
    }
  }

  /**
   * Applies to the node's durable state each of `changes` that is durable or is listed in `survivors`. The
   * caller must already have removed `changes` from the node's `pending` and `overtaking`.
   */
  #persist(inode: Inode, changes: readonly DiskChange[], survivors: Survivors): void {
    const node = this.#get(inode)
    const released: (Inode | undefined)[] = []
    let { durable } = node
    for (const change of changes) {
      const survival = change.isDurable ? 'whole' : survivors.get(change.number)
      if (change.kind === 'name')
        released.push(survival === undefined ? change.target : (durable as Directory).get(change.name))
      if (survival !== undefined) durable = apply(durable, change, survival)
    }
    this.#set(inode, { durable })
    if (node.references > 0) for (const target of released) this.#addReference(target, -1)
  }

  #addReference(inode: Inode | undefined, count: 1 | -1): void {
    if (inode === undefined) return
    const node = this.#get(inode)
    assert(node.references + count >= 0, 'a released inode was referenced')
    this.#set(inode, { references: node.references + count })
    if (node.references + count > 0 || node.durable instanceof Content) return
    // The entries of an unreachable directory keep nothing reachable.
    for (const [, target] of node.durable.entries()) this.#addReference(target, -1)
    for (const change of changesOf(node)) if (change.kind === 'name') this.#addReference(change.target, -1)
  }
}

/** Returns the changes between a node's durable and visible states, in order. */
function changesOf({ pending, overtaking }: DiskNode): DiskChange[] {
  return [...pending.values(), ...overtaking.values()].sort((a, b) => a.number - b.number)
}

function apply(state: State, change: DiskChange, survival: Survival): State {
  if (change.kind === 'name') return (state as Directory).with(change.name, change.target)
  const content = state as Content
  if (typeof survival === 'number') return content.resize(Math.max(content.size, survival))
  if (change.kind === 'size') return content.resize(change.size)
  const { offset, bytes } = change
  if (survival === 'whole') return content.write(offset, bytes)
  const first = Math.floor(offset / sectorBytes)
  let torn = content
  for (const sector of survival) {
    const from = Math.max(offset, (first + sector) * sectorBytes)
    torn = torn.write(from, bytes.subarray(from - offset, (first + sector + 1) * sectorBytes - offset))
  }
  return torn
}
