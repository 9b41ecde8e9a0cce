/** `holdfast-cluster restore`: creates the store of the first member of a new cluster, from a backup or from a survivor. */

import { unfinishedRestoreName } from 'holdfast'
import { CliUsageError, type ExitCode, exitCodes, type Progress } from 'holdfast/cli'
import {
  bestEffort,
  flushDirectorySync,
  lockFileName,
  makeDirectoryDurable,
  Path,
  removeTree,
} from 'holdfast/internal'
import { formatPosition, noProgress, withProgress, writeError, writeLines } from 'holdfast/internal/cli'
import { markRestored, openStore } from '../index.ts'
import { SnapshotReceiver } from '../replica/index.ts'
import { positionOfBackup, readBackup } from './backup-file.ts'
import { copySurvivor, isWithin, type Restored } from './survivor.ts'

interface RestoreOptions {
  /** Accepts a member's directory without the state that covers its purged entries. */
  readonly externalState?: boolean | undefined
  readonly progress?: Progress
}

export async function restore(
  from: string,
  to: string,
  { newCluster, externalState }: RestoreOptions & { readonly newCluster?: boolean },
): Promise<ExitCode> {
  if (!newCluster)
    throw new CliUsageError(
      'A restored store cannot rejoin its cluster, because it may lack votes and entries that its member acknowledged. ' +
        'To replace a member, add an empty one with a new id. If the cluster or its quorum is lost, stop its remaining ' +
        'members, and repeat this command with --new-cluster on one host only',
    )
  const { origin, position, warnings } = await withProgress((progress) =>
    restoreStore(new Path(from), new Path(to), { externalState, progress }),
  )
  await writeLines([
    `${to} is the store of the first member of a new ${origin.protocol} cluster.`,
    formatPosition(position),
    'It lacks all later writes. First make sure that no other survivor or backup is newer: "holdfast-cluster verify" prints their positions.',
    'Restore on this one host only, because each restored store starts a cluster of its own.',
    `Open it as the only founder, with a cluster name other than ${JSON.stringify(origin.cluster)}. Then add members with empty stores.`,
    'Never start a member of the old cluster again.',
    'Have the clients take every lock anew, with new idempotency keys: the lost members may have granted locks that this store lacks.',
  ])
  for (const warning of warnings) writeError(`warning: ${warning}`)
  return exitCodes.success
}

/**
 * Resolves once `target` is durable. The store is built in a subdirectory and then moved up, because `target` may be
 * a mount point. No store opens in `target` while that subdirectory exists, so its removal is the commit point.
 */
export async function restoreStore(
  source: Path,
  target: Path,
  { externalState = false, progress = noProgress }: RestoreOptions = {},
): Promise<Restored> {
  const kind = source.stat()?.kind
  if (kind === undefined)
    throw new CliUsageError(
      `${source} does not exist: specify a file from "holdfast-cluster backup", or the directory of a stopped member`,
    )
  if (isWithin(target, source))
    throw new CliUsageError(`${target} is inside ${source}, which must not change: specify another directory`)
  const isNew = !target.exists()
  if (!isNew && (target.stat()?.kind !== 'directory' || target.names().some((name) => name !== 'lost+found')))
    throw new CliUsageError(`${target} is not an empty directory: specify a new or empty one`)
  makeDirectoryDurable(target)
  const staging = target.join(unfinishedRestoreName)
  staging.mkdir()
  let restored: Restored
  try {
    flushDirectorySync(target)
    restored =
      kind === 'directory'
        ? await copySurvivor(source, staging, { hasExternalState: externalState, progress })
        : await unpackFile(source, staging, progress)
  } catch (error) {
    // The command reports the first error, and no store opens beside a staging directory that remains.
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
  return restored
}

async function unpackFile(source: Path, directory: Path, progress: Progress): Promise<Restored> {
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
    return { origin, position: positionOfBackup({ origin, snapshot }), warnings: [] }
  } finally {
    store.close()
  }
}
