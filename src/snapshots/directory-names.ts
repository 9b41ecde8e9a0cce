/**
 * The directory of a store: one directory for each snapshot, called by its id, with two files in it. What is being written has
 * `.staging` after its name and what is being removed `.removed`: both mean nothing, and are cleared when they are found. Nothing else in
 * it is ours, and nothing else is touched.
 */
import { hasCode, type Path, unlinkFile } from '../files/index.ts'
import { isAbsent } from './snapshot-defects.ts'
import { parseSnapshotId } from './snapshot-id.ts'

export const dataName = 'data'
export const metadataName = 'metadata'
export const ours: readonly string[] = [dataName, metadataName]
export const stagingSuffix = '.staging'
export const removedSuffix = '.removed'

/** The names that are ours: published or not. */
export function listOurNames(directory: Path): string[] {
  return directory
    .entries()
    .filter((entry) => entry.kind === 'directory' && parseSnapshotId(idOf(entry.name)) !== undefined)
    .map(({ name }) => name)
}

/** The id in the name of a published snapshot, or of what is left of one. */
export function idOf(name: string): string {
  const suffix = [stagingSuffix, removedSuffix].find((candidate) => name.endsWith(candidate)) ?? ''
  return name.slice(0, name.length - suffix.length)
}

/** Removes our files in the directory at `path`, and the directory if that was all: a file of another's stays. */
export function discard(path: Path): void {
  const giveBack: ((() => void) | undefined)[] = []
  try {
    for (const name of ours) giveBack.push(unlessAbsent(() => unlinkFile(path.join(name))))
    unlessAbsent(() => path.rmdir())
  } catch (error) {
    if (!hasCode(error, 'ENOTEMPTY', 'EEXIST')) throw error
  } finally {
    // Last, and by other threads: until gigabytes are given back, the removal of their directory would have to wait.
    for (const give of giveBack) give?.()
  }
}

function unlessAbsent<T>(remove: () => T): T | undefined {
  try {
    return remove()
  } catch (error) {
    if (!isAbsent(error)) throw error
    return undefined
  }
}
