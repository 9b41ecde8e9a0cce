import { type OpenFile, readFully } from '../files/index.ts'
import { isDataLoss, snapshotsClosed, unusableSnapshotError } from './snapshot-errors.ts'
import type { SnapshotInfo } from './snapshot-info.ts'

/**
 * Random-access reader for snapshot data. The caller must verify each chunk, because the snapshot's SHA-256
 * covers the entire file and is not checked here. The file stays readable if the snapshot is removed.
 */
export class SnapshotFile {
  readonly info: SnapshotInfo
  readonly #data: OpenFile
  readonly #onCorruption: () => void
  readonly #reads = new Set<Promise<unknown>>()
  #isClosed = false

  /** Internal. Use `SnapshotStore.openFile`. */
  constructor(info: SnapshotInfo, data: OpenFile, onCorruption: () => void) {
    this.info = info
    this.#data = data
    this.#onCorruption = onCorruption
  }

  /**
   * Reads exactly `bytes` bytes at `position` into the start of `buffer` (by default, a new buffer).
   *
   * @throws {SnapshotError} With kind `incomplete` if the file is too short, `corrupt` on EIO, or `closed`.
   */
  async read(
    position: number,
    bytes: number,
    buffer: Uint8Array = Buffer.allocUnsafeSlow(bytes),
  ): Promise<Uint8Array> {
    if (this.#isClosed) throw snapshotsClosed(this.info.id, 'read')
    const reading = readFully(this.#data, buffer.subarray(0, bytes), position)
    this.#reads.add(reading)
    try {
      const chunk = await reading
      if (chunk.length === bytes) return chunk
      throw this.markCorrupt(
        'incomplete',
        `its data file ends at byte ${position + chunk.length}, expected at least ${position + bytes} bytes`,
      )
    } catch (error) {
      throw isDataLoss(error) ? this.markCorrupt('corrupt', 'its data cannot be read', error) : error
    } finally {
      this.#reads.delete(reading)
    }
  }

  /** Marks the snapshot as corrupt, so that `retain()` does not count it, and returns the error to throw. */
  markCorrupt(kind: 'corrupt' | 'incomplete', detail: string, cause?: unknown): Error {
    this.#onCorruption()
    return unusableSnapshotError(this.info.id, kind, detail, cause)
  }

  /** Waits for pending reads and closes the file. Idempotent. */
  async close(): Promise<void> {
    if (this.#isClosed) return
    this.#isClosed = true
    await Promise.allSettled(this.#reads)
    await this.#data.close()
  }

  /** Releases the resource at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }
}
