/** Transfers a disk state to and from a real directory. */
import { closeSync, ftruncateSync, mkdirSync, openSync, readdirSync, readFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { Content, DiskState, type Inode, rootInode } from 'holdfast/disk'

/** Loads a directory tree as fully durable, omitting files with `excluded` names. */
export function loadDisk(root: string, excluded: ReadonlySet<string>): DiskState {
  let disk = DiskState.empty()
  const load = (directory: string, inode: Inode): void => {
    for (const entry of readdirSync(directory, { withFileTypes: true })) {
      if (excluded.has(entry.name)) continue
      const path = join(directory, entry.name)
      disk = disk.create(inode, entry.name, entry.isDirectory() ? new Map() : loadFile(path), '')
      if (entry.isDirectory()) load(path, disk.namesIn(inode).get(entry.name) as Inode)
    }
  }
  load(root, rootInode)
  return disk.flush(() => true)
}

/** Writes the visible state into the empty directory `root`. */
export function saveDisk(disk: DiskState, root: string): void {
  for (const { path, node } of disk.paths()) {
    const content = disk.contentOf(node)
    if (content === undefined) mkdirSync(join(root, path))
    else saveFile(content, join(root, path))
  }
}

function loadFile(path: string): Content {
  const bytes = readFileSync(path)
  return new Content(bytes.length).write(0, bytes)
}

function saveFile(content: Content, path: string): void {
  const descriptor = openSync(path, 'w')
  for (const [offset, block] of content.blocks()) writeSync(descriptor, block, 0, block.length, offset)
  ftruncateSync(descriptor, content.size)
  closeSync(descriptor)
}
