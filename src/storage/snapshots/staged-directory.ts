/**
 * The staging directory of a snapshot being written. Its files and directory entries are flushed before a
 * single rename publishes it, so a published snapshot is complete even after a power failure.
 */

import { createHash } from 'node:crypto'
import { privateSlab } from '../../base/codec/index.ts'
import {
  flushDirectory,
  flushDirectorySync,
  GrowingFile,
  type Path,
  writeFully,
} from '../../base/files/index.ts'
import { dataName, discard, metadataName, removedSuffix, stagingSuffix } from './directory-names.ts'
import type { SnapshotInfo, StagedSnapshotInfo } from './snapshot-info.ts'
import { encodeSnapshotMetadata } from './snapshot-metadata.ts'

const maxHeadBytes = 64

export class StagedDirectory {
  /** The first bytes of the data. */
  head: Uint8Array = new Uint8Array()
  readonly #directory: Path
  readonly #metadata: StagedSnapshotInfo
  readonly #path: Path
  readonly #data: GrowingFile
  readonly #hash = createHash('sha256')
  #closing: Promise<void> | undefined

  /** Creates the staging directory. */
  constructor(directory: Path, metadata: StagedSnapshotInfo) {
    this.#directory = directory
    this.#metadata = metadata
    this.#path = directory.join(metadata.id + stagingSuffix)
    this.#path.mkdir()
    try {
      this.#data = new GrowingFile(this.#path.join(dataName))
    } catch (error) {
      void discard(this.#path)
      throw error
    }
  }

  async append(chunks: readonly Uint8Array[]): Promise<void> {
    const written = this.#data.append(chunks)
    // Hash the chunks while the thread pool writes them.
    for (const chunk of chunks) {
      this.#hash.update(chunk)
      const missing = maxHeadBytes - this.head.length
      if (missing > 0) this.head = privateSlab.concat([this.head, chunk.subarray(0, missing)])
    }
    await written
  }

  /** @param logId The ID of the log to which the snapshot belongs, if any. */
  async makeDurable(logId: string | undefined): Promise<SnapshotInfo> {
    await this.#data.finish()
    const info = { ...this.#metadata, bytes: this.#data.bytes, sha256: this.#hash.digest('hex') }
    await this.close()
    const file = this.#path.join(metadataName).open('create-new')
    try {
      await writeFully(file, [encodeSnapshotMetadata(info, logId)], 0)
      await file.flush()
    } finally {
      await file.close()
    }
    await flushDirectory(this.#path)
    return info
  }

  /** Renames the directory to the snapshot ID. The rename is durable after {@link flushParent}. */
  publish(): void {
    this.#path.renameTo(this.#directory.join(this.#metadata.id))
  }

  flushParent(): Promise<void> {
    return flushDirectory(this.#directory)
  }

  /**
   * Rolls back {@link publish}. The rename is flushed before the files are deleted, because a power failure
   * could otherwise resurrect the snapshot without them. This is not an unsafe fsync retry, because the
   * rename dirties the directory again.
   */
  unpublish(): void {
    const removed = this.#directory.join(this.#metadata.id + removedSuffix)
    this.#directory.join(this.#metadata.id).renameTo(removed)
    flushDirectorySync(this.#directory)
    void discard(removed)
  }

  /** Deletes the snapshot unless it was published. Idempotent. */
  discard(): void {
    void discard(this.#path, this.close())
  }

  close(): Promise<void> {
    this.#closing ??= this.#data.close()
    return this.#closing
  }
}
