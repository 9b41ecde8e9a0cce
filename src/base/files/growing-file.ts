/** A new, sequentially written file that is flushed incrementally. */
import { strict as assert } from 'node:assert'
import type { OpenFile } from './file-system.ts'
import type { Path } from './path.ts'
import { writeFully } from './read-write.ts'

/**
 * Maximum dirty bytes between flushes. A single final fsync of several gigabytes would stall the log, because
 * on ext4 the fsync of a new file also waits for the dirty data of other files.
 */
const maxUnsyncedBytes = 1024 * 1024

export class GrowingFile {
  readonly #file: OpenFile
  #bytes = 0
  #syncedBytes = 0
  #inFlight: Promise<void> = Promise.resolve()

  /**
   * Creates the file.
   * @throws A system error, with the code `EEXIST` if `path` exists.
   */
  constructor(path: Path) {
    this.#file = path.open('create-new')
  }

  /** Number of bytes written so far. */
  get bytes(): number {
    return this.#bytes
  }

  /**
   * Appends the chunks, which must not change until the promise settles. Calls must not overlap. After a
   * failure, discard the file.
   */
  append(chunks: readonly Uint8Array[]): Promise<void> {
    return this.#track(async () => {
      await writeFully(this.#file, chunks, this.#bytes)
      this.#bytes += chunks.reduce((sum, { length }) => sum + length, 0)
      if (this.#bytes - this.#syncedBytes < maxUnsyncedBytes) return
      this.#syncedBytes = this.#bytes
      await this.#file.flush()
    })
  }

  /** Makes the entire content durable. */
  finish(): Promise<void> {
    return this.#track(async () => {
      await this.#file.flush()
      const { size } = this.#file.statSync()
      assert(size === this.#bytes, `the file has the ${this.#bytes} bytes written (actual size: ${size})`)
    })
  }

  /**
   * Closes the file. Waits for pending I/O first, because the descriptor number could be reused for another
   * file. Call it exactly once.
   */
  async close(): Promise<void> {
    // The caller of `append` or `finish` gets the error.
    await this.#inFlight.catch(() => undefined)
    await this.#file.close()
  }

  #track(work: () => Promise<void>): Promise<void> {
    this.#inFlight = work()
    return this.#inFlight
  }
}
