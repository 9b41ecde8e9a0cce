/**
 * `holdfast backup`: copies one snapshot of a cluster member into a file.
 *
 * The member performs a linearizable read, reports its applied index, and then writes a snapshot. Any snapshot
 * that reaches that index has everything that the cluster had committed before the command began.
 */
import { DirectReads, Path } from '../../base/files/index.ts'
import { listMarks, type MemberIdentity } from '../../cluster/index.ts'
import { identifyJournal } from '../../storage/journal/index.ts'
import { type SnapshotReader, SnapshotStore } from '../../storage/snapshots/index.ts'
import { describeCachedReads } from '../check-stores.ts'
import { CliUsageError, InconclusiveError } from '../errors.ts'
import { type ExitCode, exitCodes } from '../exit-codes.ts'
import { noProgress, type Progress, withProgress } from '../progress.ts'
import { BadSectors } from '../stores/bad-sectors.ts'
import { openFileLog } from '../stores/log-store.ts'
import { writeLines } from '../write-lines.ts'
import { assertNewFile, type Backup, describeBackup, writeBackup } from './backup-file.ts'
import { ask, parseTimeoutMs } from './members.ts'
import { readOwner } from './store-owner.ts'

interface BackupOptions {
  /** Accepts the member's newest snapshot without asking a quorum. */
  readonly allowStale?: boolean | undefined
  /** How long to wait for the member and its quorum, in seconds. */
  readonly timeout?: string | undefined
}

/** A large state takes much longer to write than a quorum takes to answer. */
const snapshotTimeoutMs = 3_600_000
/** A busy member can compact its log past a snapshot, and remove it, before it is opened. */
const maxAttempts = 10

export async function backup(from: string, to: string, options: BackupOptions): Promise<ExitCode> {
  // The file holds the whole state, without the protection of the member's directory.
  process.umask(0o077)
  const written = await withProgress((progress) =>
    createBackup(new Path(from), new Path(to), options, progress),
  )
  await writeLines([`${to} is a verified ${describeBackup(written)}.`])
  for (const warning of written.warnings) process.stderr.write(`holdfast: warning: ${warning}\n`)
  return exitCodes.success
}

/** Resolves once `target` is durable and has been read back. */
export async function createBackup(
  source: Path,
  target: Path,
  { allowStale = false, timeout = '10' }: BackupOptions = {},
  progress: Progress = noProgress,
): Promise<Backup & { readonly warnings: readonly string[] }> {
  const timeoutMs = parseTimeoutMs(timeout)
  assertNewFile(target)
  const { identity, lastIndex, damage } = readMember(source)
  const warnings = listMarks(identity).map((mark) => `the member's store is marked as ${mark}`)
  if (damage) warnings.push(`the member's log may have had more entries. ${damage.message}`)
  const snapshots = SnapshotStore.view(source.join('snapshots').absolute, { fileSystem: source.fileSystem })
  try {
    const reader = await openFresh(source, snapshots, { identity, allowStale, timeoutMs }).catch((error) => {
      if (!(error instanceof InconclusiveError)) throw error
      if (!allowStale)
        throw new InconclusiveError(
          `${error.message}. If no member can be backed up this way, pass --allow-stale`,
        )
      warnings.push(`no new snapshot was taken. ${error.message}`)
      return openStored(source, snapshots, identity, warnings)
    })
    const { protocol, clock, cluster, id } = identity
    const written = { origin: { protocol, clock, cluster, id }, snapshot: reader.info }
    const direct = new DirectReads()
    await writeBackup(direct.of(target), written, reader, progress)
    warnings.push(...describeCachedReads(direct, [], target.absolute))
    const { index } = written.snapshot
    if (allowStale) warnings.push('the backup may lack committed writes, because no quorum has confirmed it')
    if (allowStale && index < lastIndex)
      warnings.push(
        `the backup lacks the last ${lastIndex - index} entries of the member's own log, each of which can hold many acknowledged writes. Keep ${source}: "holdfast dump" shows them`,
      )
    return { ...written, warnings }
  } finally {
    snapshots.close()
  }
}

/** Tolerates a damaged log, because a snapshot does not depend on it. */
function readMember(directory: Path): {
  identity: MemberIdentity
  lastIndex: number
  damage: Error | undefined
} {
  const { root } = new BadSectors(directory)
  const hasLog = root.stat()?.kind === 'directory' && identifyJournal(root)?.kind === 'log'
  const log = hasLog ? openFileLog(root) : undefined
  try {
    const identity = log && readOwner(log.view)
    if (identity)
      return { identity, lastIndex: log.engine.positions?.lastIndex ?? 0, damage: log.openErrors[0] }
    throw (
      log?.openErrors[0] ??
      new CliUsageError(
        `No cluster member found in ${directory}: check the path. With an engine of your own, back up its snapshot`,
      )
    )
  } finally {
    log?.close()
  }
}

/** Has the running member write a snapshot. Throws `InconclusiveError` if it cannot. */
async function openFresh(
  directory: Path,
  snapshots: SnapshotStore,
  { identity, allowStale, timeoutMs }: { identity: MemberIdentity; allowStale: boolean; timeoutMs: number },
): Promise<SnapshotReader> {
  const refuse = (problem: string) => new InconclusiveError(`The member in ${directory} ${problem}`)
  const { applied, clusterId, isStalled } = await ask(directory.absolute, {
    kind: allowStale ? 'status' : 'list',
    timeoutMs,
  })
  const [mark] = listMarks(identity)
  if (mark !== undefined && !allowStale) throw refuse(`is marked as ${mark}`)
  if (isStalled && allowStale) throw refuse('has a stalled disk or state machine')
  if (applied === 0) throw refuse('has no state yet')
  if (identity.clusterId !== undefined && clusterId !== identity.clusterId)
    throw refuse(`answers for cluster ${clusterId}, but the store belongs to ${identity.clusterId}`)
  for (let attempt = 1; attempt <= maxAttempts; attempt++) {
    const status = await ask(directory.absolute, {
      kind: 'snapshot',
      timeoutMs: Math.max(timeoutMs, snapshotTimeoutMs),
    })
    if (status.isStateDisputed && !allowStale)
      throw refuse("may have a wrong state, because it differs from a peer's")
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

/** Opens the newest intact snapshot, and adds a warning for each newer one. */
async function openStored(
  directory: Path,
  snapshots: SnapshotStore,
  { retirement }: MemberIdentity,
  warnings: string[],
): Promise<SnapshotReader> {
  const { info, unusable } = await snapshots.latestUsable()
  warnings.push(...unusable.map(({ error }) => error.message))
  // A founder's first snapshot is empty. With a state on disk, it can remain the only one for a long time.
  if (info !== undefined && info.index > 1) return snapshots.open(info.id)
  const advice = retirement
    ? 'It cannot start again, so do not stop it before you have exported a state in memory. For a state on disk, start a copy after "holdfast reinstate"'
    : 'Start it: it needs no quorum to take one'
  throw (
    unusable[0]?.error ??
    new InconclusiveError(
      `The member in ${directory} has no stored snapshot with data, and ${warnings.at(-1)}. ${advice}`,
    )
  )
}
