/** File system operations on a snapshot store's directory. */

import {
  type DirectoryEntry,
  type FileStats,
  flushDirectory,
  flushDirectorySync,
  guardDirectory,
  makeDirectoryDurable,
  type OpenFile,
  openPinned,
  type Path,
  readFileSync,
} from '../../base/files/index.ts'
import { hasCode, toReadError } from '../../base/index.ts'
import {
  beginRemoval,
  dataName,
  discard,
  finishRemoval,
  listSnapshotNames,
  metadataName,
  type SnapshotListing,
  stagingSuffix,
  stripStateSuffix,
} from './directory-names.ts'
import { LazyFlush } from './lazy-flush.ts'
import type { SnapshotContext } from './snapshot-context.ts'
import {
  foreignSnapshotError,
  isDataLoss,
  snapshotNotFound,
  unusableSnapshotError,
} from './snapshot-errors.ts'
import { parseSnapshotId } from './snapshot-id.ts'
import type { SnapshotInfo, StagedSnapshotInfo } from './snapshot-info.ts'
import {
  decodeSnapshotMetadata,
  maxSnapshotMetadataBytes,
  type SnapshotMetadata,
} from './snapshot-metadata.ts'
import { StagedDirectory } from './staged-directory.ts'

/**
 * - `create`: creates a missing directory at once.
 * - `create later`: leaves that to the first snapshot.
 * - `view`: changes and flushes nothing.
 */
export type DirectoryAccess = 'create' | 'create later' | 'view'

export class DirectoryBackend {
  /** Absent in a view, and if the open has created the directory. */
  readonly lazyFlush: LazyFlush | undefined
  /** The highest timestamp in the ID of any snapshot that the open has found, or 0. A view does not need it. */
  readonly lastTimestamp: number = 0
  #directory: Path
  readonly #context: SnapshotContext
  #isMissing = false

  /** Cleans up the writes and removals that a crash has interrupted. If there are none, it flushes nothing. */
  constructor(directory: Path, context: SnapshotContext, mode: DirectoryAccess) {
    this.#directory = directory
    this.#context = context
    if (mode === 'view') return
    this.#isMissing = directory.stat()?.kind !== 'directory'
    if (this.#isMissing && mode === 'create') {
      this.#create()
      return
    }
    let names: readonly string[] = []
    if (!this.#isMissing) {
      this.#directory = guardDirectory(directory)
      // A node opens thousands of these stores, so one listing serves all purposes.
      const listing = listSnapshotNames(this.#directory)
      cleanUp(this.#directory, listing)
      names = listing.directories
    }
    this.lastTimestamp = names.reduce((last, name) => Math.max(last, timestampOf(name)), 0)
    this.lazyFlush = new LazyFlush(directory, context, names.filter(isPublished))
  }

  get directory(): Path {
    return this.#directory
  }

  #create(): void {
    makeDirectoryDurable(this.#directory)
    this.#directory = guardDirectory(this.#directory)
    this.#isMissing = false
  }

  ids(): string[] {
    try {
      return listSnapshotNames(this.#directory).directories.filter(isPublished).sort().reverse()
    } catch (error) {
      throw toReadError(this.#context.name, error)
    }
  }

  /**
   * Every use of a snapshot starts here, so that of another log is never read, relied on or removed.
   * @throws {ReplicaMismatchError} If the snapshot belongs to another log than the attached one.
   */
  inspect(id: string, operation: string): SnapshotInfo {
    const { info, logId } = this.readMetadata(id, operation)
    const { name, logId: expected } = this.#context
    if (logId === undefined || expected === undefined || logId === expected) return info
    throw foreignSnapshotError({ name, id: expected }, `the snapshot ${this.#directory.join(id)}`, logId)
  }

  readMetadata(id: string, operation: string): SnapshotMetadata {
    const path = this.#resolve(id, operation)
    try {
      const entries = path.entries()
      const metadata = decodeSnapshotMetadata(this.#context.name, id, readMetadataFile(path, entries, id))
      checkDataSize(path, entries, metadata.info)
      return metadata
    } catch (error) {
      // Another process removed it during the call.
      if (this.#wasRemoved(id, error)) throw snapshotNotFound(id, operation)
      throw toReadError(this.#context.name, error)
    }
  }

  stage(metadata: StagedSnapshotInfo): StagedDirectory {
    if (this.#isMissing) this.#create()
    return new StagedDirectory(this.#directory, metadata)
  }

  /**
   * Removes snapshots one at a time, so that a failure leaves a suffix of `ids`. Each disappears durably before
   * its files are deleted, so that a power failure cannot leave a published snapshot without data. After an
   * error, the next removal or open deletes the files.
   * @param assertOpen Called after each wait, because the directory of a closed store may have a new owner.
   */
  async remove(ids: readonly string[], assertOpen: () => void): Promise<void> {
    const directory = this.#directory
    assertOpen()
    const leftovers = listSnapshotNames(directory).removals
    for (const id of ids) {
      this.#context.hitNeverInDoubt('snapshot.remove', 'remove a snapshot')
      const name = beginRemoval(directory, id)
      await flushDirectory(directory)
      assertOpen()
      await finishRemoval(directory, name)
      assertOpen()
    }
    // On Windows, the directory of a snapshot cannot be deleted while it is being read, so earlier removals
    // may have left directories behind. The flushes above have made those removals durable too. Their
    // failures have already been reported, and must not fail this call.
    await Promise.allSettled(leftovers.map(async (name) => await finishRemoval(directory, name)))
    assertOpen()
  }

  /**
   * Deletes the files that a failed write or removal has left behind.
   * @param writingIds The snapshots that are being written now.
   */
  removeLeftovers(writingIds: readonly string[]): void {
    cleanUp(this.#directory, listSnapshotNames(this.#directory), writingIds)
  }

  /** Pins the data, so that it stays readable if the snapshot is removed. */
  openData(id: string): OpenFile {
    try {
      return openPinned(this.#directory.join(id, dataName))
    } catch (error) {
      if (this.#wasRemoved(id, error)) throw snapshotNotFound(id, 'open')
      throw isDataLoss(error)
        ? unusableSnapshotError(id, 'corrupt', 'its data cannot be read', error)
        : toReadError(this.#context.name, error)
    }
  }

  /** Windows reports a file that is deleted, but still open, as inaccessible. */
  #wasRemoved(id: string, error: unknown): boolean {
    return hasCode(error, 'ENOENT') || (hasCode(error, 'EPERM') && !this.ids().includes(id))
  }

  #resolve(id: string, operation: string): Path {
    if (this.ids().includes(id)) return this.#directory.join(id)
    throw snapshotNotFound(id, operation)
  }
}

const isPublished = (name: string): boolean => stripStateSuffix(name) === name
const timestampOf = (name: string): number => parseSnapshotId(stripStateSuffix(name))?.timestamp ?? 0

function cleanUp(
  directory: Path,
  { directories, removals }: SnapshotListing,
  writingIds: readonly string[] = [],
): void {
  const staged = directories.filter(
    (name) => name.endsWith(stagingSuffix) && !writingIds.includes(stripStateSuffix(name)),
  )
  // A rename made just before a crash may not be durable. It must be, before a removed snapshot's files are deleted.
  if (staged.length + removals.length > 0) flushDirectorySync(directory)
  for (const name of staged) void discard(directory.join(name))
  for (const name of removals) void finishRemoval(directory, name)
}

function checkDataSize(path: Path, entries: readonly DirectoryEntry[], { id, bytes }: SnapshotInfo): void {
  const { size } = statRegularFile(path, entries, id, dataName)
  if (size < bytes)
    throw unusableSnapshotError(id, 'incomplete', `its data file has only ${size} bytes, expected ${bytes}`)
  if (size > bytes)
    throw unusableSnapshotError(id, 'corrupt', `its data file has ${size} bytes, expected ${bytes}`)
}

function readMetadataFile(path: Path, entries: readonly DirectoryEntry[], id: string): Uint8Array {
  const { size } = statRegularFile(path, entries, id, metadataName)
  if (size > maxSnapshotMetadataBytes)
    throw unusableSnapshotError(
      id,
      'corrupt',
      `its metadata file has ${size} bytes, expected at most ${maxSnapshotMetadataBytes}`,
    )
  try {
    return readFileSync(path.join(metadataName))
  } catch (error) {
    if (!isDataLoss(error)) throw error
    throw unusableSnapshotError(id, 'corrupt', 'its metadata cannot be read', error)
  }
}

/** Stats a snapshot file and rejects non-regular files, because opening a FIFO would block. */
function statRegularFile(
  path: Path,
  entries: readonly DirectoryEntry[],
  id: string,
  name: string,
): FileStats {
  const entry = entries.find((found) => found.name === name)
  if (entry !== undefined && entry.kind !== 'file')
    throw unusableSnapshotError(id, 'corrupt', `its ${name} file is not a regular file`)
  const stats = path.join(name).stat()
  if (stats === undefined) throw unusableSnapshotError(id, 'incomplete', `its ${name} file is missing`)
  return stats
}
