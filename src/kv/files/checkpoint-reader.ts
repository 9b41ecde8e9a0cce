/** Reads checksummed extents from a checkpoint file through a reference-counted handle. */

import { CorruptionError } from '../../base/index.ts'
import { crc32 } from '../../codec/index.ts'
import { type OpenFile, openPinned, type Path, readFully, readFullySync } from '../../files/index.ts'

export interface FileExtent {
  readonly offset: number
  readonly bytes: number
  readonly checksum: number
}

/** Read-ahead size. It is large because a busy event loop delays each following read. */
const readAheadBytes = 16 * 1024 * 1024

/** Buffer shared by all synchronous reads. Larger extents get their own allocation. */
const sharedBuffer = Buffer.allocUnsafeSlow(256 * 1024)

export class CheckpointReader {
  readonly #log: string
  readonly #file: string
  readonly #handle: OpenFile
  #refCount = 1

  /**
   * Opens the file with one reference. `log` and `file` are the names used in errors.
   *
   * @throws {CorruptionError} If the file is missing.
   */
  constructor(path: Path, { log, file }: { readonly log: string; readonly file: string }) {
    this.#log = log
    this.#file = file
    try {
      this.#handle = openPinned(path)
    } catch (cause) {
      if ((cause as NodeJS.ErrnoException).code !== 'ENOENT') throw cause
      throw new CorruptionError({ log, file }, `${file} is missing`, { cause })
    }
  }

  /** Adds a reference. The file stays open and intact until every reference is released. */
  retain(): void {
    this.#refCount += 1
  }

  release(): void {
    this.#refCount -= 1
    if (this.#refCount === 0) this.#handle.close().catch(() => undefined)
  }

  /**
   * Warms the OS page cache with the first `bytes` bytes, so that synchronous reads do not block on the disk.
   * Stops early once all other references are released.
   */
  async readAhead(bytes: number): Promise<void> {
    const buffer = Buffer.allocUnsafeSlow(readAheadBytes)
    this.retain()
    try {
      for (let at = 0; at < bytes && this.#refCount > 1; at += buffer.length)
        await readFully(this.#handle, buffer, at)
    } finally {
      this.release()
    }
  }

  /**
   * Reads and verifies an extent. File system errors propagate unchanged.
   *
   * @throws {CorruptionError} If the checksum does not match.
   */
  async read(extent: FileExtent): Promise<Buffer> {
    const buffer = Buffer.allocUnsafeSlow(extent.bytes)
    await readFully(this.#handle, buffer, extent.offset)
    return this.#verify(extent, buffer)
  }

  /**
   * Reads and verifies an extent. The result is valid until the next call on any reader.
   *
   * @throws {CorruptionError} If the checksum does not match or the read fails.
   */
  readSync(extent: FileExtent): Buffer {
    const { bytes, offset } = extent
    const buffer =
      bytes > sharedBuffer.length ? Buffer.allocUnsafeSlow(bytes) : sharedBuffer.subarray(0, bytes)
    try {
      readFullySync(this.#handle, buffer, offset)
    } catch (cause) {
      throw this.#corruptionError(offset, 'cannot be read', cause)
    }
    return this.#verify(extent, buffer)
  }

  #verify({ offset, checksum }: FileExtent, buffer: Buffer): Buffer {
    if (crc32(buffer, 0) !== checksum) throw this.#corruptionError(offset, 'has a checksum mismatch')
    return buffer
  }

  #corruptionError(offset: number, detail: string, cause?: unknown): CorruptionError {
    const [log, file] = [this.#log, this.#file]
    return new CorruptionError({ log, file, offset }, `${file} ${detail} at offset ${offset}`, { cause })
  }
}
