/**
 * Directory layout of a snapshot store. Each snapshot is a subdirectory named after its ID, with the files
 * `data` and `metadata`. The name ends in `.staging` during writing and in `.removed` during removal; such
 * directories are deleted on open. Unrelated files are never modified.
 */
import { type Path, unlinkFile } from '../../base/files/index.ts'
import { hasCode } from '../../base/index.ts'
import { isAbsent } from './snapshot-errors.ts'
import { parseSnapshotId } from './snapshot-id.ts'

export const dataName = 'data'
export const metadataName = 'metadata'
const snapshotFileNames: readonly string[] = [dataName, metadataName]
export const stagingSuffix = '.staging'
export const removedSuffix = '.removed'

/** Lists the names of all published, staging and removed snapshot directories. */
export function listSnapshotDirectories(directory: Path): string[] {
  return directory
    .entries()
    .filter(
      (entry) => entry.kind === 'directory' && parseSnapshotId(stripStateSuffix(entry.name)) !== undefined,
    )
    .map(({ name }) => name)
}

/** Returns `name` without its `.staging` or `.removed` suffix. */
export function stripStateSuffix(name: string): string {
  const suffix = [stagingSuffix, removedSuffix].find((candidate) => name.endsWith(candidate)) ?? ''
  return name.slice(0, name.length - suffix.length)
}

/** Deletes the snapshot files in `path`, then the directory itself unless it contains unrelated files. */
export function discard(path: Path): void {
  const releases: ((() => void) | undefined)[] = []
  try {
    for (const name of snapshotFileNames) releases.push(ignoreMissing(() => unlinkFile(path.join(name))))
    ignoreMissing(() => path.rmdir())
  } catch (error) {
    if (!hasCode(error, 'ENOTEMPTY', 'EEXIST')) throw error
  } finally {
    // Free the disk blocks last, on the thread pool, because rmdir would wait while gigabytes are being
    // freed.
    for (const release of releases) release?.()
  }
}

function ignoreMissing<T>(remove: () => T): T | undefined {
  try {
    return remove()
  } catch (error) {
    if (!isAbsent(error)) throw error
    return undefined
  }
}
