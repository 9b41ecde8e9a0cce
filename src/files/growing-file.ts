/** A new file that is written from its beginning to its end, and goes to the disk as it grows. */
import { strict as assert } from 'node:assert'
import type { OpenFile } from './file-system.ts'
import type { Path } from './path.ts'
import { writeFully } from './read-write.ts'

/**
 * Left to the last sync, gigabytes would go to the disk at once, and the log beside them would wait: on ext4 each new file that the log
 * syncs waits for what others have written to theirs.
 */
const unsyncedBytesMax = 1024 * 1024

export class GrowingFile {
  readonly #file: OpenFile
  #bytes = 0
  #syncedBytes = 0
  #work: Promise<void> = Promise.resolve()

  /** Makes the file. @throws errors of the file system, also when there is one at `path` */
  constructor(path: Path) {
    this.#file = path.open('create-new')
  }

  /** Written so far. */
  get bytes(): number {
    return this.#bytes
  }

  /** One at a time. The chunks must stay as they are until it resolves. After a failure the file is of no use. */
  append(chunks: readonly Uint8Array[]): Promise<void> {
    return this.#working(async () => {
      await writeFully(this.#file, chunks, this.#bytes)
      this.#bytes += chunks.reduce((sum, { length }) => sum + length, 0)
      if (this.#bytes - this.#syncedBytes < unsyncedBytesMax) return
      this.#syncedBytes = this.#bytes
      await this.#file.flush()
    })
  }

  /** Makes all of it durable. */
  seal(): Promise<void> {
    return this.#working(async () => {
      await this.#file.flush()
      const { size } = this.#file.statSync()
      assert(size === this.#bytes, `${this.#bytes} bytes were written, and the file has ${size}`)
    })
  }

  /** Closes the file when nobody uses it any more: before, its number could be another file's. To be called once. */
  async close(): Promise<void> {
    await this.#work.catch(() => undefined)
    await this.#file.close()
  }

  #working(work: () => Promise<void>): Promise<void> {
    this.#work = work()
    return this.#work
  }
}
