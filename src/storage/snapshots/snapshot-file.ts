import { isUint8Array } from 'node:util/types'
import { type OpenFile, readFully } from '../../base/files/index.ts'
import { checkIndex, invalidArgument, toReadError } from '../../base/index.ts'
import { isDataLoss, snapshotsClosed, unusableSnapshotError } from './snapshot-errors.ts'
import type { SnapshotInfo } from './snapshot-info.ts'

/**
 * Random-access reader for snapshot data. The caller must verify each chunk, because the snapshot's SHA-256
 * covers the entire file and is not checked here. The file stays readable if the snapshot is removed.
 */
export class SnapshotFile {
  /** Store name used in errors. */
  readonly #name: string
  readonly #info: SnapshotInfo
  readonly #data: OpenFile
  readonly #onCorruption: () => void
  readonly #reads = new Set<Promise<unknown>>()
  #isClosed = false

  /** Internal. Use `SnapshotStore.openFile`. */
  constructor(name: string, info: SnapshotInfo, data: OpenFile, onCorruption: () => void) {
    this.#name = name
    this.#info = info
    this.#data = data
    this.#onCorruption = onCorruption
  }

  /** A copy of the snapshot's metadata. */
  get info(): SnapshotInfo {
    return structuredClone(this.#info)
  }

  /**
   * Reads exactly `bytes` bytes at `position` into the start of `buffer` (by default, a new buffer).
   *
   * @throws {InvalidArgumentError} If the range exceeds `info.bytes`, or `buffer` is too small.
   * @throws {ReadFailedError} If the read fails for a reason other than corruption.
   * @throws {SnapshotError} With kind `incomplete` if the file is too short, `corrupt` on EIO, or `closed`.
   */
  async read(position: number, bytes: number, buffer?: Uint8Array): Promise<Uint8Array> {
    if (this.#isClosed) throw snapshotsClosed(this.#info.id, 'read')
    // A caller's mistake would otherwise look like a short file, and mark an intact snapshot as corrupt.
    checkIndex('position', position)
    checkIndex('bytes', bytes)
    if (position + bytes > this.#info.bytes)
      throw invalidArgument('bytes', `a range that ends at or before byte ${this.#info.bytes}`, bytes)
    if (buffer !== undefined && !(isUint8Array(buffer) && buffer.length >= bytes))
      throw invalidArgument('buffer', `a Uint8Array of at least ${bytes} bytes`, buffer)
    const reading = readFully(
      this.#data,
      buffer?.subarray(0, bytes) ?? Buffer.allocUnsafeSlow(bytes),
      position,
    )
    this.#reads.add(reading)
    try {
      const chunk = await reading
      if (chunk.length === bytes) return chunk
      throw this.markCorrupt(
        'incomplete',
        `its data file ends at byte ${position + chunk.length}, expected at least ${position + bytes} bytes`,
      )
    } catch (error) {
      throw isDataLoss(error)
        ? this.markCorrupt('corrupt', 'its data cannot be read', error)
        : toReadError(this.#name, error)
    } finally {
      this.#reads.delete(reading)
    }
  }

  /** Marks the snapshot as corrupt, so that `retain()` does not count it, and returns the error to throw. */
  markCorrupt(kind: 'corrupt' | 'incomplete', detail: string, cause?: unknown): Error {
    this.#onCorruption()
    return unusableSnapshotError(this.#info.id, kind, detail, cause)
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
