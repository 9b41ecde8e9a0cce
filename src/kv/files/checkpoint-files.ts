/** Manages checkpoint files. Each holds a complete state, and takes effect once the journal references it. */

import type { FailpointRegistry } from '../../../failpoints/index.ts'
import { holdAtSite } from '../../base/index.ts'
import { crc32, GrowingBuffer } from '../../codec/index.ts'
import {
  assertSpace,
  bestEffort,
  flushDirectory,
  GrowingFile,
  numberedName,
  type Path,
  parseNumberedNames,
  removeFile,
} from '../../files/index.ts'
import { encodePages, IndexReader } from './checkpoint-format.ts'
import { CheckpointReader } from './checkpoint-reader.ts'
import { MemoryState } from './memory-state.ts'
import type { Checkpoint } from './recovery-point.ts'

const initialIndexBytes = 4096

export class CheckpointFiles {
  readonly #directory: Path
  readonly #log: string
  readonly #failpoints: FailpointRegistry | undefined
  readonly #closing: AbortSignal | undefined
  #lastNumber = 0

  constructor(
    directory: Path,
    log: string,
    failpoints: FailpointRegistry | undefined,
    closing?: AbortSignal,
  ) {
    this.#closing = closing
    this.#directory = directory
    this.#log = log
    this.#failpoints = failpoints
  }

  /** Removes every checkpoint file except `needed`, and returns the removed names. */
  removeOrphans(needed: Checkpoint | undefined): string[] {
    const numbers = parseNumberedNames('checkpoint', this.#directory.names())
    this.#lastNumber = Math.max(0, ...numbers)
    const orphans = numbers.filter((number) => number !== needed?.number)
    for (const number of orphans) this.remove({ number })
    return orphans.map(checkpointName)
  }

  /**
   * Writes `state` to a new file, which is durable when the promise resolves. The state must not change
   * during the write.
   *
   * @throws The abort reason of `signal`, or a file system error.
   */
  async write({ trees, applied, counts }: MemoryState, signal: AbortSignal): Promise<Checkpoint> {
    assertSpace(this.#directory, counts.bytes)
    const number = ++this.#lastNumber
    const file = new GrowingFile(this.#filePath(number))
    const append = async (chunks: readonly Uint8Array[]): Promise<void> => {
      const hold = holdAtSite(this.#failpoints, 'state.files.checkpoint.write', this.#closing)
      if (hold !== undefined) await hold.then(() => signal.throwIfAborted())
      await file.append(chunks)
      signal.throwIfAborted()
    }
    try {
      const index = new GrowingBuffer(initialIndexBytes)
      for await (const pages of encodePages(trees, index)) await append(pages)
      const extent = { offset: file.bytes, bytes: index.length, checksum: crc32(index.bytes, 0) }
      await append([index.bytes])
      await file.seal()
      await flushDirectory(this.#directory)
      signal.throwIfAborted()
      const hold = holdAtSite(this.#failpoints, 'state.files.checkpoint.written', this.#closing)
      if (hold !== undefined) await hold.then(() => signal.throwIfAborted())
      return { number, index: extent, applied, counts }
    } catch (error) {
      // After an abort the directory may have a new owner, so leave the cleanup to its recovery.
      if (!signal.aborted) this.remove({ number })
      throw error
    } finally {
      await file.close()
    }
  }

  /**
   * Opens a checkpoint and reads its index. Pages are loaded and verified on first access, so later reads of
   * the returned state can also throw `CorruptionError`.
   *
   * @param prefetch Whether to read the pages into the OS page cache in the background.
   * @throws {CorruptionError} If the file is missing or its index is corrupt.
   */
  async read(checkpoint: Checkpoint, prefetch: boolean): Promise<MemoryState> {
    const { number, index, applied, counts } = checkpoint
    const file = new CheckpointReader(this.#filePath(number), {
      log: this.#log,
      file: checkpointName(number),
    })
    try {
      const reader = new IndexReader(await file.read(index))
      const rows = await reader.tree(counts.keys, (page) => file.readSync(page))
      const expiryIndex = await reader.tree(counts.expiringKeys, (page) => file.readSync(page))
      if (prefetch) file.readAhead(index.offset).catch(() => undefined)
      return new MemoryState({ trees: [rows, expiryIndex], applied: Object.freeze(applied), file })
    } catch (error) {
      file.release()
      throw error
    }
  }

  /** Removes a checkpoint file. Ignores errors, because the next open removes leftover files. */
  remove({ number }: Pick<Checkpoint, 'number'>): void {
    bestEffort(() => removeFile(this.#filePath(number)))
  }

  #filePath(number: number): Path {
    return this.#directory.join(checkpointName(number))
  }
}

export function checkpointName(number: number): string {
  return numberedName('checkpoint', number)
}
