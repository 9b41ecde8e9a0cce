/**
 * `holdfast-cluster backup`: copies one snapshot of a cluster member into a file.
 *
 * The member performs a linearizable read, reports its applied index, and then writes a snapshot. Any snapshot
 * that reaches that index has everything that the cluster had committed before the command began.
 */

import { type ExitCode, exitCodes, InconclusiveError, type Progress } from 'holdfast/cli'
import { DirectReads, Path } from 'holdfast/internal'
import {
  describeCachedReads,
  formatPosition,
  noProgress,
  withProgress,
  writeError,
  writeLines,
} from 'holdfast/internal/cli'
import { type SnapshotReader, SnapshotStore } from 'holdfast/raft'
import { listMarks, type MemberIdentity } from '../index.ts'
import { assertNewFile, type Backup, describeBackup, positionOfBackup, writeBackup } from './backup-file.ts'
import { ask, parseTimeoutMs } from './members.ts'
import { readMember } from './read-member.ts'

interface BackupOptions {
  /** How long to wait for the member and its quorum, in seconds. */
  readonly timeout?: string | undefined
}

/** A large state takes much longer to write than a quorum takes to answer. */
const snapshotTimeoutMs = 3_600_000
/** A busy member can compact its log past a snapshot, and remove it, before it is opened. */
const maxAttempts = 10

export async function backup(from: string, to: string, options: BackupOptions): Promise<ExitCode> {
  const written = await withProgress((progress) =>
    createBackup(new Path(from), new Path(to), options, progress),
  )
  await writeLines([
    `${to} is a verified ${describeBackup(written)}.`,
    formatPosition(positionOfBackup(written)),
  ])
  for (const warning of written.warnings) writeError(`warning: ${warning}`)
  return exitCodes.success
}

/** Resolves once `target` is durable and has been read back. */
export async function createBackup(
  source: Path,
  target: Path,
  { timeout = '10' }: BackupOptions = {},
  progress: Progress = noProgress,
): Promise<Backup & { readonly warnings: readonly string[] }> {
  const timeoutMs = parseTimeoutMs(timeout)
  assertNewFile(target)
  const identity = readMember(source)
  const snapshots = SnapshotStore.view(source.join('snapshots').absolute, { fileSystem: source.fileSystem })
  try {
    const reader = await openFresh(source, snapshots, identity, timeoutMs).catch((error) => {
      if (!(error instanceof InconclusiveError)) throw error
      throw new InconclusiveError(
        `${error.message}. If the quorum is lost for good, stop the member and pass its directory to "holdfast-cluster restore"`,
      )
    })
    const { protocol, clock, cluster, id } = identity
    const written = { origin: { protocol, clock, cluster, id }, snapshot: reader.info }
    const direct = new DirectReads()
    await writeBackup(direct.of(target), written, reader, progress)
    return { ...written, warnings: describeCachedReads(direct, [], target.absolute) }
  } finally {
    snapshots.close()
  }
}

/** Has the running member write a snapshot. Throws `InconclusiveError` if it cannot. */
async function openFresh(
  directory: Path,
  snapshots: SnapshotStore,
  identity: MemberIdentity,
  timeoutMs: number,
): Promise<SnapshotReader> {
  const refuse = (problem: string) => new InconclusiveError(`The member in ${directory} ${problem}`)
  const { applied, clusterId } = await ask(directory.absolute, {
    kind: 'list',
    timeoutMs,
  })
  const [mark] = listMarks(identity)
  if (mark !== undefined) throw refuse(`is marked as ${mark}`)
  if (applied === 0) throw refuse('has no state yet')
  if (identity.clusterId !== undefined && clusterId !== identity.clusterId)
    throw refuse(`answers for cluster ${clusterId}, but the store belongs to ${identity.clusterId}`)
  for (let attempt = 1; attempt <= maxAttempts; attempt++) {
    const status = await ask(directory.absolute, {
      kind: 'snapshot',
      timeoutMs: Math.max(timeoutMs, snapshotTimeoutMs),
    })
    if (status.isStateDisputed) throw refuse("may have a wrong state, because it differs from a peer's")
    const [newest] = snapshots.list()
    if (newest === undefined || newest.index < applied) continue
    try {
      return snapshots.open(newest.id)
    } catch (error) {
      if (directory.join('snapshots', newest.id).exists()) throw error
    }
  }
  throw refuse(`has applied index ${applied}, but no snapshot there reaches it. Retry when it is less busy`)
}
