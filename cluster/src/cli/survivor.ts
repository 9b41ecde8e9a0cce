/**
 * Turns a copy of a stopped member's directory into the first store of a new cluster.
 *
 * The copy keeps the whole log, and the new cluster commits all of it. The member cannot know which of its last entries
 * were acknowledged, and a write whose outcome was unknown may take effect.
 *
 * @see etcd's `--force-new-cluster`
 */

import assert from 'node:assert/strict'
import { HoldfastError, LogLockedError, unfinishedRestoreName } from 'holdfast'
import { CliUsageError, InconclusiveError, type Progress, type ReportFields } from 'holdfast/cli'
import {
  flushDirectorySync,
  GrowingFile,
  lockFileName,
  type Path,
  parseSnapshotId,
  readFileSync,
  readLockFile,
  tryLockIfSupported,
} from 'holdfast/internal'
import { isIntegrityError, type StoreCheck, tryReadAsync, verifyStores } from 'holdfast/internal/cli'
import { type BackupOrigin, listMarks, markRestored, openStore } from '../index.ts'
import { controlRecordKey, decodeControlRecord } from '../replica/index.ts'
import { readMember } from './read-member.ts'
import { clusterExtension } from './tool-extension.ts'

export interface Restored {
  readonly origin: BackupOrigin
  /** How far the restored data reaches, in the fields that `verify` prints for the source. */
  readonly position: ReportFields
  readonly warnings: readonly string[]
}

interface SurvivorOptions {
  readonly hasExternalState: boolean
  readonly progress: Progress
}

type Store = ReturnType<typeof openStore>

const chunkBytes = 1024 * 1024

class DamagedSurvivorError extends HoldfastError {
  readonly code = 'HOLDFAST_DAMAGED_SURVIVOR'
  readonly reason = 'corrupt'

  constructor(directory: Path, cause: Error) {
    super(
      `${directory} is damaged, so a new cluster would lack some of its data. "holdfast-cluster verify" shows the damage. ` +
        'Restore another survivor or a backup instead, and read what is newer with "holdfast-cluster dump" in DIR and DIR/state',
      { cause },
    )
  }
}

/**
 * Fills the empty directory `copy`, which is durable on return. Writes nothing to `source`.
 *
 * @throws {LogLockedError} If the member is running.
 * @throws {DamagedSurvivorError} If the new cluster could not apply every entry.
 */
export async function copySurvivor(source: Path, copy: Path, options: SurvivorOptions): Promise<Restored> {
  if (source.join(unfinishedRestoreName).exists())
    throw new CliUsageError(`${source} holds an unfinished restore: specify what that was restored from`)
  const identity = await whileStopped(source, async () => {
    const found = readMember(source)
    await copyTree(source, copy, [idOf(copy.parent)], options.progress)
    return found
  })
  const { protocol, clock, cluster, id } = identity
  const origin = { protocol, clock, cluster, id }
  const result = await tryReadAsync(() => prepareCopy(copy, origin, options))
  if (isIntegrityError(result)) throw new DamagedSurvivorError(source, result)
  const marks = listMarks(identity).map((mark) => `the member's store was marked as ${mark}`)
  return { origin, position: result.position, warnings: [...marks, ...result.warnings] }
}

/** Holds a shared lock, which needs no write access and keeps the member from starting. */
async function whileStopped<T>(directory: Path, work: () => Promise<T>): Promise<T> {
  const path = directory.join(lockFileName)
  const lock = path.exists() ? path.open('read') : undefined
  try {
    if (lock && tryLockIfSupported(lock, 'shared') === false)
      throw new LogLockedError(directory.absolute, readLockFile(directory).owner)
    return await work()
  } finally {
    lock?.closeSync()
  }
}

/**
 * Copies every file, because the machine may keep a database of its own here. Follows symbolic links, or the new member
 * would write to the old one's files.
 *
 * @param excluded The directories that a link must not lead back to.
 */
async function copyTree(
  from: Path,
  to: Path,
  excluded: readonly string[],
  progress: Progress,
): Promise<void> {
  const ancestors = [...excluded, idOf(from)]
  for (const name of from.names()) {
    const [source, target] = [from.join(name), to.join(name)]
    const stats = source.stat()
    if (stats === undefined)
      throw new InconclusiveError(`${source} is a link to nothing: mount its volume, or delete the link`)
    if (stats.kind === 'file') await copyFile(source, target, stats.size, progress)
    else if (stats.kind === 'directory' && name !== 'lost+found' && !ancestors.includes(idOf(source))) {
      target.mkdir()
      await copyTree(source, target, ancestors, progress)
    }
  }
  flushDirectorySync(to)
}

/** Compares the directories themselves, because either path may contain a link. */
export function isWithin(path: Path, directory: Path): boolean {
  if (idOf(path) === idOf(directory)) return true
  return path.parent.absolute !== path.absolute && isWithin(path.parent, directory)
}

function idOf(directory: Path): string {
  const stats = directory.stat()
  return `${stats?.device}:${stats?.inode}`
}

async function copyFile(source: Path, target: Path, bytes: number, progress: Progress): Promise<void> {
  progress.begin(`Copying ${source}`, bytes)
  const file = new GrowingFile(target)
  try {
    for (let from = 0; from < bytes; from += chunkBytes) {
      const chunk = readFileSync(source, from, Math.min(from + chunkBytes, bytes))
      await file.append([chunk])
      progress.advance(chunk.length)
    }
    await file.finish()
  } finally {
    await file.close()
  }
}

/** Marks the copy as restored, and checks that it can start. Throws the damage that matters. */
async function prepareCopy(
  copy: Path,
  origin: BackupOrigin,
  options: SurvivorOptions,
): Promise<Omit<Restored, 'origin'>> {
  const change = async (work: (store: Store) => Promise<void>): Promise<StoreCheck[]> => {
    const store = openStore(origin.protocol, copy.absolute, {
      name: copy.absolute,
      fileSystem: copy.fileSystem,
    })
    await work(store).finally(() => store.close())
    return await verifyStores(copy, { ...options, extension: clusterExtension })
  }
  const firstError = (checks: readonly StoreCheck[]) => checks.flatMap(({ errors }) => errors)[0]
  const warnings: string[] = []
  let isDamaged = false
  let checks = await change(async (store) => {
    if (store.replicaLog.lastIndex === 0)
      throw new CliUsageError(
        `Member ${origin.id} has never received any data: restore another survivor or a backup`,
      )
    if (store.logStore.discardedTail)
      warnings.push(
        'the last write in the log was incomplete, and is left out. Unless the disk has damaged it since, it was never acknowledged',
      )
    isDamaged = await removeDamagedSnapshots(store)
    await markRestored(store, origin)
  })
  if (firstError(checks) !== undefined) {
    isDamaged = true
    checks = await change(purgeCoveredEntries)
  }
  const error = firstError(checks)
  if (error !== undefined) throw error
  if (checks.some(({ missing }) => missing))
    throw new InconclusiveError(
      `No state or snapshot of member ${origin.id} covers its purged entries. If the application manages its own state, keep that, and pass --external-state. Otherwise restore another survivor or a backup`,
    )
  if (isDamaged)
    warnings.push('the member has damaged snapshots or entries, which the new cluster does not need')
  const position = checks.find(({ directory }) => directory === '.')?.position
  assert(position !== undefined, 'the log of a member has a position')
  return { position, warnings }
}

/**
 * Removes the damaged snapshots, and returns whether there were any. If a damaged snapshot may cover entries
 * that the log lacks, throws its error instead, because removing it would lose data.
 */
async function removeDamagedSnapshots({ replicaLog: log, snapshots }: Store): Promise<boolean> {
  const damaged: { readonly id: string; readonly error: unknown }[] = [...snapshots.unusable()]
  for (const { id } of snapshots.list()) {
    const error = await tryReadAsync(() => snapshots.verify(id))
    if (isIntegrityError(error)) damaged.push({ id, error })
  }
  for (const { id, error } of damaged) {
    const position = parseSnapshotId(id)
    if (!position || (position.index > log.purgeBoundary.index && !log.contains(position))) throw error
    await snapshots.remove(id)
  }
  return damaged.length > 0
}

/** Gets rid of the damage in entries that will never be applied again. */
async function purgeCoveredEntries({ replicaLog: log, snapshots }: Store): Promise<void> {
  const bytes = log.metadata.getMeta(controlRecordKey)
  const recorded = bytes && decodeControlRecord(bytes, log.name).position
  const [snapshot] = snapshots.usable()
  if (snapshot && snapshot.index > log.purgeBoundary.index) log.purge?.(snapshot, 'snapshot')
  if (recorded && recorded.index > log.purgeBoundary.index) log.purge?.(recorded, 'control record')
}
