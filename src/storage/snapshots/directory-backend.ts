/** File system operations on a snapshot store's directory. */

import {
  type FileStats,
  flushDirectory,
  flushDirectorySync,
  flushFilesSync,
  flushParentsSync,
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
  listRemovals,
  listSnapshotDirectories,
  metadataName,
  stagingSuffix,
  stripStateSuffix,
} from './directory-names.ts'
import { isAbsent, isDataLoss, snapshotNotFound, unusableSnapshotError } from './snapshot-errors.ts'
import { parseSnapshotId } from './snapshot-id.ts'
import type { SnapshotInfo, StagedSnapshotInfo } from './snapshot-info.ts'
import { decodeSnapshotMetadata, maxSnapshotMetadataBytes } from './snapshot-metadata.ts'
import { StagedDirectory } from './staged-directory.ts'

export class DirectoryBackend {
  #directory: Path
  /** Store name used in errors. */
  readonly #name: string

  constructor(directory: Path, name: string) {
    this.#directory = directory
    this.#name = name
  }

  /** Creates the directory if needed, and cleans up writes and removals interrupted by a crash. */
  prepare(): this {
    makeDirectoryDurable(this.#directory)
    const directory = guardDirectory(this.#directory)
    this.#directory = directory
    // Flush first, because a rename made just before a crash may not be durable. It must be durable before a
    // published snapshot is listed or a removed snapshot's files are deleted.
    flushDirectorySync(directory)
    for (const name of listSnapshotDirectories(directory))
      if (name.endsWith(stagingSuffix)) void discard(directory.join(name))
    for (const name of listRemovals(directory)) void finishRemoval(directory, name)
    // The store may be a copy that was never flushed.
    const ids = this.ids()
    for (const id of ids)
      flushFilesSync(directory.join(id), (name) => name === dataName || name === metadataName)
    if (ids.length > 0) flushParentsSync(directory)
    return this
  }

  ids(): string[] {
    return this.#names()
      .filter((name) => stripStateSuffix(name) === name)
      .sort()
      .reverse()
  }

  lastTimestamp(): number {
    const timestamps = this.#names().map((name) => parseSnapshotId(stripStateSuffix(name))?.timestamp ?? 0)
    return timestamps.reduce((left, right) => Math.max(left, right), 0)
  }

  inspect(id: string, operation: string): SnapshotInfo {
    const path = this.#resolve(id, operation)
    try {
      const info = decodeSnapshotMetadata(this.#name, id, readMetadata(path, id))
      checkDataSize(path, info)
      return info
    } catch (error) {
      // Another process removed it during the call.
      if (this.#wasRemoved(id, error)) throw snapshotNotFound(id, operation)
      throw toReadError(this.#name, error)
    }
  }

  stage(metadata: StagedSnapshotInfo): StagedDirectory {
    return new StagedDirectory(this.#directory, metadata)
  }

  /**
   * Removes snapshots one at a time, so that a failure leaves a suffix of `ids`. Each disappears durably before
   * its files are deleted, so that a power failure cannot leave a published snapshot without data. After an
   * error, the next removal or open deletes the files.
   */
  async remove(ids: readonly string[], beforeEach: () => void): Promise<void> {
    const directory = this.#directory
    const leftovers = listRemovals(directory)
    for (const id of ids) {
      beforeEach()
      const name = beginRemoval(directory, id)
      await flushDirectory(directory)
      await finishRemoval(directory, name)
    }
    // On Windows, the directory of a snapshot cannot be deleted while it is being read, so earlier removals
    // may have left directories behind. The flushes above have made those removals durable too. Their
    // failures have already been reported, and must not fail this call.
    await Promise.allSettled(leftovers.map(async (name) => await finishRemoval(directory, name)))
  }

  /** Pins the data, so that it stays readable if the snapshot is removed. */
  openData(id: string): OpenFile {
    try {
      return openPinned(this.#directory.join(id, dataName))
    } catch (error) {
      if (this.#wasRemoved(id, error)) throw snapshotNotFound(id, 'open')
      throw isDataLoss(error)
        ? unusableSnapshotError(id, 'corrupt', 'its data cannot be read', error)
        : toReadError(this.#name, error)
    }
  }

  /** Windows reports a file that is deleted, but still open, as inaccessible. */
  #wasRemoved(id: string, error: unknown): boolean {
    return isAbsent(error) || (hasCode(error, 'EPERM') && !this.ids().includes(id))
  }

  #names(): string[] {
    try {
      return listSnapshotDirectories(this.#directory)
    } catch (error) {
      throw toReadError(this.#name, error)
    }
  }

  #resolve(id: string, operation: string): Path {
    if (this.ids().includes(id)) return this.#directory.join(id)
    throw snapshotNotFound(id, operation)
  }
}

function checkDataSize(path: Path, { id, bytes }: SnapshotInfo): void {
  const { size } = statRegularFile(path, id, dataName)
  if (size < bytes)
    throw unusableSnapshotError(id, 'incomplete', `its data file has only ${size} bytes, expected ${bytes}`)
  if (size > bytes)
    throw unusableSnapshotError(id, 'corrupt', `its data file has ${size} bytes, expected ${bytes}`)
}

function readMetadata(path: Path, id: string): Uint8Array {
  const { size } = statRegularFile(path, id, metadataName)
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
function statRegularFile(path: Path, id: string, name: string): FileStats {
  const entry = path.entries().find((found) => found.name === name)
  if (entry !== undefined && entry.kind !== 'file')
    throw unusableSnapshotError(id, 'corrupt', `its ${name} file is not a regular file`)
  const stats = path.join(name).stat()
  if (stats === undefined) throw unusableSnapshotError(id, 'incomplete', `its ${name} file is missing`)
  return stats
}
