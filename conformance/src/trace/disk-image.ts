/** Transfers a disk state to and from a real directory, preserving holes and links. */

import fs from 'node:fs'
import { posix, resolve } from 'node:path'
import { blockBytes, Content, Directory, DiskState, type Inode, rootInode } from 'holdfast/internal/disk'
import { IncompleteError } from '../core/incomplete-error.ts'
import { hasProcFiles } from '../core/process-family.ts'
import { Layout } from './layout.ts'
import { Budget } from './limits.ts'

/** The name of the store's directory under the disk root. */
export const storeName = 'store'

const chunk = Buffer.alloc(2 ** 18)
const zeros = Buffer.alloc(chunk.length)
const tmpfsMagic = 0x01021994

export class SymbolicLink extends Content {
  /** A null character stands for the root, so that absolute links stay valid in a copy of the disk. */
  readonly #target: string

  constructor(target: string, root: string) {
    super()
    this.#target = target.replace(root, '\0')
  }

  targetIn(root: string): string {
    return this.#target.replace('\0', root)
  }

  /** Returns the real path of the target, given the link's path on the disk. */
  resolve(layout: Layout, path: string): string {
    return resolve(layout.toReal(path), '..', this.targetIn(layout.root))
  }

  override hash(): Buffer {
    return Buffer.from(this.#target)
  }
}

/**
 * Loads a directory tree as fully durable, omitting sockets, pipes and files with `excluded` names.
 *
 * @throws {TooLargeError} If the files are too many or too large.
 */
export function loadDisk(
  root: string,
  excluded: readonly string[] = [],
  mounts?: Layout['mounts'],
): DiskState {
  const layout = new Layout(root, mounts)
  const budget = new Budget()
  let disk = DiskState.empty()
  const loaded = new Map<string, Inode | undefined>()
  const loadEntry = (directory: string, inode: Inode, name: string): void => {
    const inner = posix.join(directory, name)
    const path = layout.toReal(inner)
    // The file IDs of NTFS do not fit a number.
    const stats = fs.lstatSync(path, { bigint: true })
    const size = Number(stats.size)
    budget.spend(1, 'files', inner, size)
    const key = `${stats.dev} ${stats.ino}`
    if (loaded.has(key)) disk = disk.setName(inode, name, loaded.get(key))
    else if (stats.isFile()) disk = disk.create(inode, name, loadFile(path, size, inner, budget))
    else if (stats.isDirectory()) disk = disk.create(inode, name, new Directory())
    else if (stats.isSymbolicLink())
      disk = disk.create(inode, name, new SymbolicLink(fs.readlinkSync(path), root))
    loaded.set(key, disk.namesIn(inode).get(name))
    if (stats.isDirectory()) load(inner, loaded.get(key) as Inode)
  }
  const load = (directory: string, inode: Inode): void => {
    const mounted = inode === rootInode ? layout.mounts.keys() : []
    for (const name of [...fs.readdirSync(layout.toReal(directory)), ...mounted])
      try {
        if (!excluded.includes(name)) loadEntry(directory, inode, name)
      } catch (error) {
        // A store's background work may outlive its close, and remove a file at any moment.
        if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
      }
  }
  load('', rootInode)
  return disk.flush(() => true)
}

/**
 * Replaces the tree of an incomplete model with the real one. All of it is durable, except for the failed
 * writes to those files that the model has followed correctly.
 */
export function correctModel(model: DiskState, real: DiskState): DiskState {
  const modelled = new Map(Array.from(model.paths(), ({ path, node }) => [path, node]))
  const nodes = new Map([[rootInode, rootInode]])
  let disk = model
  for (const [name] of model.namesIn(rootInode).entries()) disk = disk.setName(rootInode, name, undefined)
  for (const { directory, name, path, node } of real.paths()) {
    const [content, parent, twin] = [real.contentOf(node), nodes.get(directory) as Inode, modelled.get(path)]
    // biome-ignore lint/nursery/noJsRestrictedProperties: Both are in the shared Buffer pool.
    const isCorrect = twin !== undefined && content && model.contentOf(twin)?.hash().equals(content.hash())
    const existing = nodes.get(node) ?? (isCorrect ? twin : undefined)
    disk =
      existing === undefined
        ? disk.create(parent, name, content ?? new Directory())
        : disk.setName(parent, name, existing)
    nodes.set(node, disk.namesIn(parent).get(name) as Inode)
  }
  return disk.flush(() => true)
}

/** Writes the visible state into the empty directory `root`, and into the empty directories of `mounts`. */
export function saveDisk(disk: DiskState, root: string, mounts?: Layout['mounts']): void {
  const layout = new Layout(root, mounts)
  const saved = new Map<Inode, string>()
  for (const { path, node } of disk.paths()) {
    const [content, target, twin] = [disk.contentOf(node), layout.toReal(path), saved.get(node)]
    if (content === undefined) fs.mkdirSync(target, { recursive: true })
    else if (content instanceof SymbolicLink) fs.symlinkSync(content.targetIn(root), target)
    else if (twin !== undefined) fs.linkSync(twin, target)
    else saveFile(content, target)
    saved.set(node, target)
  }
}

function loadFile(path: string, size: number, label: string, budget: Budget): Content {
  const descriptor = fs.openSync(path, 'r')
  try {
    let content = new Content(size)
    for (const [offset, bytes] of readBlocks(descriptor, label, budget))
      content = content.write(offset, bytes)
    return content
  } finally {
    fs.closeSync(descriptor)
  }
}

/**
 * Yields the blocks of a file that are not all zeros. Each is valid until the next, and the last is padded.
 *
 * @throws {TooLargeError} If `budget` runs out. The message calls the file `label`.
 */
export function* readBlocks(
  descriptor: number,
  label: string,
  budget: Budget,
): Generator<readonly [offset: number, block: Buffer]> {
  const { size, blocks } = fs.fstatSync(descriptor)
  // Mapped files often end in a hole of gigabytes. Node has no SEEK_DATA, but tmpfs counts its blocks exactly.
  const isCountExact = hasProcFiles && fs.statfsSync(`/proc/self/fd/${descriptor}`).type === tmpfsMagic
  let unseenBytes = blocks === 0 || isCountExact ? blocks * 512 : size
  // Always read the start, which may be inline data.
  for (let offset = 0; offset < size && (offset === 0 || unseenBytes > 0); offset += chunk.length) {
    budget.spend(Math.min(chunk.length, size - offset), 'bytes to read, including holes', label, size)
    const length = fs.readSync(descriptor, chunk, 0, chunk.length, offset)
    // biome-ignore lint/nursery/noJsRestrictedProperties: Both are too large for the heap.
    if (chunk.fill(0, length).equals(zeros)) continue
    for (let at = 0; at < length; at += blockBytes) {
      const block = chunk.subarray(at, at + blockBytes)
      // biome-ignore lint/nursery/noJsRestrictedProperties: Both are too large for the heap.
      if (block.compare(zeros, 0, blockBytes) === 0) continue
      unseenBytes -= blockBytes
      budget.spend(blockBytes, 'bytes of data', label, size)
      yield [offset + at, block]
    }
  }
}

function saveFile(content: Content, path: string): void {
  const descriptor = fs.openSync(path, 'w')
  // Write each run of adjacent blocks with one call.
  let run: Buffer[] = []
  let [start, end] = [0, 0]
  const writeRun = (): void => {
    // A short write would leave a hole, for which the store would get the blame.
    if (fs.writevSync(descriptor, run, start) < end - start) throw noRoomAt(path)
  }
  try {
    for (const [offset, block] of content.blocks()) {
      if (offset !== end) {
        writeRun()
        run = []
        start = offset
      }
      run.push(block)
      end = offset + block.length
    }
    writeRun()
    fs.ftruncateSync(descriptor, content.size)
  } catch (error) {
    throw (error as NodeJS.ErrnoException).code === 'ENOSPC' ? noRoomAt(path) : error
  } finally {
    fs.closeSync(descriptor)
  }
}

const noRoomAt = (path: string): IncompleteError =>
  new IncompleteError(`there is no room for a crash state at ${path}. Free some space there`)
