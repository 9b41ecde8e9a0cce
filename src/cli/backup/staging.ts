import { randomBytes } from 'node:crypto'
import {
  bestEffort,
  flushDirectorySync,
  lockFileName,
  makeDirectoryDurable,
  manifestName,
  markBackup,
  Path,
  removeTree,
} from '../../base/files/index.ts'
import { CliUsageError } from '../errors.ts'
import { stagingInfix } from '../stores/walk-tree.ts'

/**
 * Lets `build` fill a staging directory, then durably publishes its content as `target`. An interrupted copy
 * is never usable. A new `target` is no more accessible to other users than `source`.
 * @throws {CliUsageError} If `target` exists and is not an empty directory.
 */
export async function withStaging<T>(
  source: Path,
  target: Path,
  build: (staging: Path) => Promise<T>,
): Promise<T> {
  const existing = target.stat()
  if (existing !== undefined && existing.kind !== 'directory')
    throw new CliUsageError(`${target} is a file: specify a new or empty directory`)
  const [occupant] = target.names().filter((name) => name !== 'lost+found')
  if (occupant !== undefined)
    throw new CliUsageError(
      `${target} is not empty (it contains ${occupant}): specify a new or empty directory`,
    )
  const suffix = stagingInfix + randomBytes(4).toString('hex')
  // An existing directory may be a mount point, which cannot be replaced, or have a read-only parent.
  const staging = existing ? target.join(suffix) : new Path(target.absolute + suffix, target.fileSystem)
  makeDirectoryDurable(staging.parent)
  staging.mkdir((source.stat()?.permissions ?? 0) | 0o700)
  try {
    const result = await build(staging)
    flushDirectorySync(staging)
    if (existing) moveContent(staging, target)
    else staging.renameTo(target)
    flushDirectorySync(staging.parent)
    return result
  } finally {
    bestEffort(() => removeTree(staging))
  }
}

/** Moves files one at a time. A temporary lock file prevents opening `target` until all have been moved. */
function moveContent(staging: Path, target: Path): void {
  const names = staging.names()
  const last = [lockFileName, manifestName].filter((name) => names.includes(name))
  if (last.includes(lockFileName)) markBackup(target)
  for (const group of [names.filter((name) => !last.includes(name)), ...last.map((name) => [name])]) {
    flushDirectorySync(target)
    for (const name of group) staging.join(name).renameTo(target.join(name))
  }
  staging.rmdir()
}
