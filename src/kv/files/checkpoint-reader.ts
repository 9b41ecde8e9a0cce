/** The open file of a checkpoint, of which parts are read when they are needed. */

import { CorruptionError } from '../../base/index.ts'
import { crc32 } from '../../codec/index.ts'
import { type OpenFile, openPinned, type Path, readFully, readFullySync } from '../../files/index.ts'

export interface FilePart {
  readonly offset: number
  readonly bytes: number
  readonly checksum: number
}

/** Large, as the event loop may be busy between two reads. */
const readAheadBytes = 16 * 1024 * 1024

/** Longer parts get memory of their own. */
const shared = Buffer.allocUnsafeSlow(256 * 1024)

export class CheckpointReader {
  readonly #log: string
  readonly #file: string
  readonly #handle: OpenFile
  #users = 1

  /** `file` is its name, for errors. @throws {CorruptionError} it is missing */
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

  /** One more uses it: it stays open, and whole, until each has released it. */
  share(): void {
    this.#users += 1
  }

  release(): void {
    this.#users -= 1
    if (this.#users === 0) this.#handle.close().catch(() => undefined)
  }

  /**
   * Has the system read the first `bytes` bytes while others go on: who needs a part then does not wait for the disk. Ends when nobody else
   * uses the file.
   */
  async readAhead(bytes: number): Promise<void> {
    const memory = Buffer.allocUnsafeSlow(readAheadBytes)
    this.share()
    try {
      for (let at = 0; at < bytes && this.#users > 1; at += memory.length)
        await readFully(this.#handle, memory, at)
    } finally {
      this.release()
    }
  }

  /** @throws {CorruptionError} it is not what was written @throws errors of the file system as they are */
  async read(part: FilePart): Promise<Buffer> {
    const memory = Buffer.allocUnsafeSlow(part.bytes)
    await readFully(this.#handle, memory, part.offset)
    return this.#checked(part, memory)
  }

  /** As {@link read}, at once: what is returned is valid until the next call. @throws {CorruptionError} also when the disk cannot read it */
  readSync(part: FilePart): Buffer {
    const { bytes, offset } = part
    const memory = bytes > shared.length ? Buffer.allocUnsafeSlow(bytes) : shared.subarray(0, bytes)
    try {
      readFullySync(this.#handle, memory, offset)
    } catch (cause) {
      throw this.#defect(offset, 'cannot be read', cause)
    }
    return this.#checked(part, memory)
  }

  #checked({ offset, checksum }: FilePart, memory: Buffer): Buffer {
    if (crc32(memory, 0) !== checksum) throw this.#defect(offset, 'is damaged')
    return memory
  }

  #defect(offset: number, what: string, cause?: unknown): CorruptionError {
    const [log, file] = [this.#log, this.#file]
    return new CorruptionError({ log, file, offset }, `${file} ${what} at ${offset}`, { cause })
  }
}
