/**
 * A snapshot on its way in files: a staging directory that becomes the snapshot by one rename. By then its files and its own entries are
 * synced, so that whoever finds it under its name, also after a loss of power, finds it whole.
 */

import { createHash } from 'node:crypto'
import {
  flushDirectory,
  flushDirectorySync,
  GrowingFile,
  makeDirectoryDurable,
  type Path,
  writeFully,
} from '../files/index.ts'
import { dataName, discard, metadataName, removedSuffix, stagingSuffix } from './directory-names.ts'
import { isAbsent } from './snapshot-defects.ts'
import type { SnapshotHead, SnapshotInfo } from './snapshot-info.ts'
import { encodeSnapshotMetadata } from './snapshot-metadata.ts'

export class StagedDirectory {
  readonly #directory: Path
  readonly #head: SnapshotHead
  readonly #path: Path
  readonly #data: GrowingFile
  readonly #hash = createHash('sha256')
  #closing: Promise<void> | undefined

  /** Makes the staging directory, and its parents if somebody removed them. */
  constructor(directory: Path, head: SnapshotHead) {
    this.#directory = directory
    this.#head = head
    this.#path = directory.join(head.id + stagingSuffix)
    makeStagingDirectory(directory, this.#path)
    try {
      this.#data = new GrowingFile(this.#path.join(dataName))
    } catch (error) {
      discard(this.#path)
      throw error
    }
  }

  async append(chunks: readonly Uint8Array[]): Promise<void> {
    const written = this.#data.append(chunks)
    // While other threads write them.
    for (const chunk of chunks) this.#hash.update(chunk)
    await written
  }

  async seal(): Promise<SnapshotInfo> {
    await this.#data.seal()
    const info = { ...this.#head, bytes: this.#data.bytes, sha256: this.#hash.digest('hex') }
    await this.closed()
    const file = this.#path.join(metadataName).open('create-new')
    try {
      await writeFully(file, [encodeSnapshotMetadata(info)], 0)
      await file.flush()
    } finally {
      await file.close()
    }
    await flushDirectory(this.#path)
    return info
  }

  /** Renames the snapshot to its id. The name is durable after {@link settle}. */
  publish(): void {
    this.#path.renameTo(this.#directory.join(this.#head.id))
  }

  settle(): Promise<void> {
    return flushDirectory(this.#directory)
  }

  /**
   * The files go only when it is durable that the name is gone: if the name came back after a loss of power, they would have to be there.
   * This sync is not the one that failed: the rename has changed the directory anew.
   */
  takeBack(): void {
    const removed = this.#directory.join(this.#head.id + removedSuffix)
    this.#directory.join(this.#head.id).renameTo(removed)
    flushDirectorySync(this.#directory)
    discard(removed)
  }

  /** Deletes the snapshot unless it was published. Idempotent. */
  discard(): void {
    discard(this.#path)
  }

  closed(): Promise<void> {
    this.#closing ??= this.#data.close()
    return this.#closing
  }
}

function makeStagingDirectory(directory: Path, path: Path): void {
  try {
    path.mkdir()
  } catch (error) {
    if (!isAbsent(error)) throw error
    makeDirectoryDurable(directory)
    path.mkdir()
  }
}
