/** Lists the directories that may hold stores, at any depth and through symbolic links. */
import { basename, join } from 'node:path'
import {
  type DirectoryEntry,
  generationPattern,
  holdsLmdbState,
  lockFileName,
  type Path,
} from '../../base/files/index.ts'
import { hasCode } from '../../base/index.ts'
import { isUnfinishedState } from '../../state/kv/index.ts'
import { isTemporaryName } from '../../storage/journal/index.ts'
import { groupsDirectoryName } from '../../storage/log/index.ts'
import { parseSnapshotId, stripStateSuffix } from '../../storage/snapshots/index.ts'

export interface Listing {
  readonly directory: Path
  /** Relative to the root, which is `.`. */
  readonly relativePath: string
  /** The entries that a store created. */
  readonly names: readonly string[]
  /** Whether the directory is an `LmdbStateMachine`. Its generations are then not listed as stores of their own. */
  readonly isLmdbState: boolean
  /** Whether it is a key-value store whose files do not count, because the next open starts it afresh. */
  readonly isUnfinished: boolean
}

const partNames = ['snapshots', 'state']

export function walkTree(root: Path): Listing[] {
  const listings: Listing[] = []
  const visited = new Set<string>()
  // Links come last, so that a directory with two names is found under its real one.
  const queues: Record<'directory' | 'other', string[]> = { directory: ['.'], other: [] }
  const next = (): string | undefined => queues.directory.shift() ?? queues.other.shift()
  for (let relativePath = next(); relativePath !== undefined; relativePath = next()) {
    const directory = root.join(relativePath)
    const stats = directory.stat()
    const id = `${stats?.device}:${stats?.inode}`
    if (visited.has(id)) continue
    let entries: DirectoryEntry[] | undefined
    try {
      if (stats?.kind === 'directory')
        entries = directory.entries().sort((a, b) => (a.name < b.name ? -1 : 1))
    } catch (error) {
      if (relativePath === '.' || !hasCode(error, 'EACCES') || !isForeign(directory)) throw error
    }
    if (entries === undefined) continue
    visited.add(id)
    const isLmdbState = holdsLmdbState(directory)
    const isUnfinished = entries.some(({ name }) => name === lockFileName) && isUnfinishedState(directory)
    const isOwn = (entry: DirectoryEntry) =>
      isStoreEntry(entry) || ((isLmdbState || isUnfinished) && generationPattern.test(entry.name))
    const names = entries.filter(isOwn).map(({ name }) => name)
    listings.push({ directory, relativePath, names, isLmdbState, isUnfinished })
    for (const entry of entries) {
      if (entry.kind === 'file' || isOwn(entry) || entry.name === 'lost+found') continue
      const path = join(relativePath, entry.name)
      // These names identify the parts of a node, so they take precedence even as links.
      if (entry.kind === 'other' && names.length > 0 && partNames.includes(entry.name))
        queues.directory.unshift(path)
      else queues[entry.kind].push(path)
    }
  }
  return listings
}

/**
 * Returns whether an unreadable directory can be skipped, although every store of another user is unreadable too.
 * A store at the root of a volume shares it with directories of the system, such as `.Trashes`.
 */
function isForeign(directory: Path): boolean {
  const name = basename(directory.absolute)
  if ([...partNames, groupsDirectoryName].includes(name)) return false
  const lock = directory.parent.join(lockFileName).stat()
  return lock !== undefined && lock.userId !== directory.stat()?.userId
}

/** Returns whether Holdfast creates directory entries of this name and kind. */
function isStoreEntry({ name, kind }: DirectoryEntry): boolean {
  if (name === 'holdfast.staging' || parseSnapshotId(stripStateSuffix(name)) !== undefined) return true
  const pattern =
    /^((segment|value|reserve|checkpoint)-\d{10,}|CURRENT(\.new)?|(data|lock)\.mdb|holdfast\.lock)$/
  return kind !== 'directory' && (pattern.test(name) || isTemporaryName(name))
}
