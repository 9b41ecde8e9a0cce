/** Transfers a disk state to and from a real directory, preserving holes and links. */
import fs from 'node:fs'
import { join } from 'node:path'
import { Content, Directory, DiskState, type Inode, rootInode } from 'holdfast/disk'

/** The name of the store's directory under the disk root. */
export const storeName = 'store'

const chunk = Buffer.alloc(2 ** 18)
const zeros = Buffer.alloc(chunk.length)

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

  override hash(): Buffer {
    return Buffer.from(this.#target)
  }
}

/** Loads a directory tree as fully durable, omitting sockets, pipes and files with `excluded` names. */
export function loadDisk(root: string, excluded: readonly string[] = []): DiskState {
  let disk = DiskState.empty()
  const loaded = new Map<number, Inode | undefined>()
  const load = (directory: string, inode: Inode): void => {
    for (const name of fs.readdirSync(directory)) {
      const path = join(directory, name)
      const stats = fs.lstatSync(path, { throwIfNoEntry: false })
      if (stats === undefined || excluded.includes(name)) continue
      if (loaded.has(stats.ino)) disk = disk.setName(inode, name, loaded.get(stats.ino), '')
      else if (stats.isFile()) disk = disk.create(inode, name, loadFile(path, stats), '')
      else if (stats.isDirectory()) disk = disk.create(inode, name, new Directory(), '')
      else if (stats.isSymbolicLink())
        disk = disk.create(inode, name, new SymbolicLink(fs.readlinkSync(path), root), '')
      loaded.set(stats.ino, disk.namesIn(inode).get(name))
      if (stats.isDirectory()) load(path, loaded.get(stats.ino) as Inode)
    }
  }
  load(root, rootInode)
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
  for (const [name] of model.namesIn(rootInode).entries()) disk = disk.setName(rootInode, name, undefined, '')
  for (const { directory, name, path, node } of real.paths()) {
    const [content, parent, twin] = [real.contentOf(node), nodes.get(directory) as Inode, modelled.get(path)]
    const isCorrect = twin !== undefined && content && model.contentOf(twin)?.hash().equals(content.hash())
    const existing = nodes.get(node) ?? (isCorrect ? twin : undefined)
    disk =
      existing === undefined
        ? disk.create(parent, name, content ?? new Directory(), '')
        : disk.setName(parent, name, existing, '')
    nodes.set(node, disk.namesIn(parent).get(name) as Inode)
  }
  return disk.flush(() => true)
}

/** Writes the visible state into the empty directory `root`. */
export function saveDisk(disk: DiskState, root: string): void {
  const saved = new Map<Inode, string>()
  for (const { path, node } of disk.paths()) {
    const [content, target, twin] = [disk.contentOf(node), join(root, path), saved.get(node)]
    if (content === undefined) fs.mkdirSync(target)
    else if (content instanceof SymbolicLink) fs.symlinkSync(content.targetIn(root), target)
    else if (twin !== undefined) fs.linkSync(twin, target)
    else saveFile(content, target)
    saved.set(node, target)
  }
}

function loadFile(path: string, { size, blocks }: fs.Stats): Content {
  const descriptor = fs.openSync(path, 'r')
  let content = new Content(size)
  // Node has no SEEK_DATA, so skip only files without blocks. Read their start, which may be inline data.
  for (let offset = 0; offset < size && (offset === 0 || blocks > 0); offset += chunk.length) {
    const bytes = chunk.subarray(0, fs.readSync(descriptor, chunk, 0, chunk.length, offset))
    if (!bytes.equals(zeros)) content = content.write(offset, bytes)
  }
  fs.closeSync(descriptor)
  return content
}

function saveFile(content: Content, path: string): void {
  const descriptor = fs.openSync(path, 'w')
  for (const [offset, block] of content.blocks()) fs.writeSync(descriptor, block, 0, block.length, offset)
  fs.ftruncateSync(descriptor, content.size)
  fs.closeSync(descriptor)
}
