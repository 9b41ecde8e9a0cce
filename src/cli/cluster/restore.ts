/** `holdfast restore`: creates the store of the first member of a new cluster. */
import {
  bestEffort,
  flushDirectorySync,
  lockFileName,
  makeDirectoryDurable,
  Path,
  removeTree,
  unfinishedRestoreName,
} from '../../base/files/index.ts'
import type { BackupOrigin } from '../../cluster/index.ts'
import { markRestored, openStore } from '../../cluster/index.ts'
import { listSegments } from '../../storage/journal/index.ts'
import { openLogView } from '../../storage/log/index.ts'
import { SnapshotReceiver } from '../../storage/snapshots/index.ts'
import { CliUsageError } from '../errors.ts'
import { type ExitCode, exitCodes } from '../exit-codes.ts'
import { noProgress, type Progress, withProgress } from '../progress.ts'
import { writeLines } from '../write-lines.ts'
import { readBackup } from './backup-file.ts'

export async function restore(from: string, to: string, isNewCluster: boolean): Promise<ExitCode> {
  if (!isNewCluster)
    throw new CliUsageError(
      'A backup lacks the votes and entries that its member acknowledged later. If it rejoined the cluster, ' +
        'two leaders could be elected. To replace a member, add an empty one with a new id. If the cluster is lost, ' +
        'stop its remaining members and pass --new-cluster',
    )
  const { protocol, cluster } = await withProgress((progress) =>
    restoreBackup(new Path(from), new Path(to), progress),
  )
  await writeLines([
    `${to} is the store of the first member of a new ${protocol} cluster.`,
    `Open it as the only founder, with a cluster name other than "${cluster}". Then add members with empty stores.`,
    'Never start a member of the old cluster again.',
  ])
  return exitCodes.success
}

/**
 * Resolves once `target` is durable. The store is built in a subdirectory and then moved up, because `target` may be
 * a mount point. No store opens in `target` while that subdirectory exists, so its removal is the commit point.
 */
export async function restoreBackup(
  source: Path,
  target: Path,
  progress: Progress = noProgress,
): Promise<BackupOrigin> {
  const kind = source.stat()?.kind
  if (kind === undefined)
    throw new CliUsageError(`${source} does not exist: specify a file from "holdfast backup"`)
  if (kind === 'directory') {
    // A store in an unsupported format gets the same error as from every other command.
    if (listSegments(source).length > 0)
      openLogView(source.absolute, { fileSystem: source.fileSystem }).abort()
    throw new CliUsageError(`${source} is a directory: specify a file from "holdfast backup"`)
  }
  const isNew = !target.exists()
  if (!isNew && (target.stat()?.kind !== 'directory' || target.names().some((name) => name !== 'lost+found')))
    throw new CliUsageError(`${target} is not an empty directory: specify a new or empty one`)
  makeDirectoryDurable(target.parent)
  if (isNew) target.mkdir(0o700)
  makeDirectoryDurable(target)
  const staging = target.join(unfinishedRestoreName)
  staging.mkdir()
  let origin: BackupOrigin
  try {
    flushDirectorySync(target)
    origin = await unpackFile(source, staging, progress)
  } catch (error) {
    bestEffort(() => removeTree(staging))
    if (isNew) bestEffort(() => target.rmdir())
    throw error
  }
  // The lock file comes last, because without segments it would be reported as a corrupt store.
  for (const name of [...staging.names().filter((name) => name !== lockFileName), lockFileName]) {
    staging.join(name).renameTo(target.join(name))
    flushDirectorySync(target)
  }
  staging.rmdir()
  flushDirectorySync(target)
  return origin
}

async function unpackFile(source: Path, directory: Path, progress: Progress): Promise<BackupOrigin> {
  const { origin, snapshot, data } = readBackup(source, progress)
  const { fileSystem } = directory
  const store = openStore(origin.protocol, directory.absolute, {
    name: directory.absolute,
    fileSystem,
    create: true,
  })
  try {
    const incoming = new SnapshotReceiver(store.snapshots).receive(snapshot)
    for (const chunk of data) await incoming.write(chunk)
    await incoming.finish()
    await markRestored(store, origin)
    return origin
  } finally {
    store.close()
  }
}
