/** Relates a directory to the group in a shared journal that owns it. */
import { sep } from 'node:path'
import type { Path } from '../../base/files/index.ts'
import { groupsDirectoryName, isSharedLogRemoved, type SharedJournalView } from '../../storage/log/index.ts'
import type { DirectoryViews } from './directory-views.ts'
import { emptyStore, type Store } from './store.ts'

export interface Group {
  readonly journal: Path
  readonly view: SharedJournalView
  /** The ID of the log, which may not exist. */
  readonly id: string
}

/** Returns the group whose directory is or contains `relativePath`. Its journal must be open in `views`. */
export function findGroup(root: Path, relativePath: string, views: DirectoryViews): Group | undefined {
  const names = relativePath.split(sep)
  for (const [at, id] of names.entries()) {
    if (names[at - 1] !== groupsDirectoryName) continue
    const journal = root.join(...names.slice(0, at - 1))
    const view = views.openedJournal(journal)
    if (view !== undefined && view.statusOf(id) !== 'foreign') return { journal, view, id }
  }
  return undefined
}

/** Opens a store of a group. A running node may be deleting that group, which must not look like corruption. */
export async function openInGroup(
  { journal, id }: Group,
  open: () => Store | Promise<Store>,
): Promise<Store> {
  try {
    const store = await open()
    if (store.openErrors.length === 0 || !isSharedLogRemoved(journal, id)) return store
    store.close()
  } catch (error) {
    if (!isSharedLogRemoved(journal, id)) throw error
  }
  return emptyStore('store of a group that has just been removed')
}
