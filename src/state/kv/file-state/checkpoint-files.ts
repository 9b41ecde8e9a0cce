/**
 * Manages checkpoint files. Each holds a complete state as a canonical stream, and takes effect once the
 * journal references it.
 *
 * The stream omits expired rows. Replay never needs them: time does not go backward, and only a touch reads
 * a row, which must be unexpired.
 */

import type { FailpointRegistry } from '../../../../failpoints/index.ts'
import { crc32 } from '../../../base/codec/index.ts'
import {
  assertSpace,
  bestEffort,
  flushDirectory,
  GrowingFile,
  numberedName,
  type OpenFile,
  openPinned,
  type Path,
  parseNumberedNames,
  readFully,
  removeFile,
} from '../../../base/files/index.ts'
import {
  type BackgroundReporter,
  CorruptionError,
  FormatVersionError,
  hasCode,
  holdAtSite,
  SnapshotError,
} from '../../../base/index.ts'
import { type AppliedState, encodeApplied } from '../commands/values.ts'
import { readState } from '../snapshot/decode-state.ts'
import { encodeState } from '../snapshot/encode-state.ts'
import { MemoryState } from './memory-state.ts'
import type { Checkpoint } from './recovery-point.ts'

const maxReadBytes = 1024 * 1024

export class CheckpointFiles {
  readonly #directory: Path
  readonly #log: string
  readonly #failpoints: FailpointRegistry | undefined
  readonly #closing: AbortSignal | undefined
  readonly #report: BackgroundReporter | undefined
  #lastNumber = 0

  constructor(
    directory: Path,
    log: string,
    failpoints: FailpointRegistry | undefined,
    closing?: AbortSignal,
    report?: BackgroundReporter,
  ) {
    this.#report = report
    this.#closing = closing
    this.#directory = directory
    this.#log = log
    this.#failpoints = failpoints
  }

  /** Removes every checkpoint file except `needed`. */
  removeOrphans(needed: Checkpoint | undefined): void {
    const numbers = parseNumberedNames('checkpoint', this.#directory.names())
    this.#lastNumber = Math.max(0, ...numbers)
    const orphans = numbers.filter((number) => number !== needed?.number)
    for (const number of orphans) this.remove({ number })
  }

  /**
   * Writes `state` to a new file, which is durable when the promise resolves. The state must not change
   * during the write.
   *
   * @throws The abort reason of `signal`, or a file system error.
   */
  async write(state: MemoryState, signal: AbortSignal): Promise<Checkpoint> {
    signal.throwIfAborted()
    assertSpace(this.#directory, state.counts.bytes)
    const number = ++this.#lastNumber
    const file = new GrowingFile(this.#filePath(number))
    try {
      for await (const chunk of encodeState(this.#log, state)) {
        signal.throwIfAborted()
        const hold = holdAtSite(this.#failpoints, 'state.files.checkpoint.write', this.#closing)
        if (hold !== undefined) await hold.then(() => signal.throwIfAborted())
        await file.append([chunk])
      }
      await file.finish()
      await flushDirectory(this.#directory)
      signal.throwIfAborted()
      const hold = holdAtSite(this.#failpoints, 'state.files.checkpoint.written', this.#closing)
      if (hold !== undefined) await hold.then(() => signal.throwIfAborted())
      return { number, bytes: file.bytes, appliedChecksum: checksumOf(state.applied) }
    } catch (error) {
      // After an abort the directory may have a new owner, so leave the cleanup to its recovery.
      if (!signal.aborted) this.remove({ number })
      throw error
    } finally {
      await file.close()
    }
  }

  /**
   * Loads and verifies a checkpoint. File system errors propagate unchanged.
   *
   * @throws {CorruptionError} If the file is missing, corrupt or another checkpoint.
   */
  async read({ number, bytes, appliedChecksum }: Checkpoint): Promise<MemoryState> {
    const location = { log: this.#log, file: checkpointName(number) }
    const state = new MemoryState()
    let file: OpenFile | undefined
    try {
      file = openPinned(this.#filePath(number))
      const chunks = readChunks(file, Math.min(bytes, maxReadBytes))
      state.setApplied(await readState(this.#log, chunks, { add: (rows) => state.putAll(rows) }))
    } catch (cause) {
      if (hasCode(cause, 'ENOENT'))
        throw new CorruptionError(location, `${location.file} is missing`, { cause })
      // A checkpoint has the format version of the recovery point that names it, and that version has been
      // accepted. So an unknown version in the file is corruption, and not the work of a newer release.
      if (cause instanceof SnapshotError || cause instanceof FormatVersionError)
        throw new CorruptionError(location, `${location.file} is truncated or has a checksum mismatch`, {
          cause,
        })
      throw cause
    } finally {
      await file?.close()
    }
    if (checksumOf(state.applied) === appliedChecksum) return state
    throw new CorruptionError(location, `${location.file} is not the checkpoint that the journal references`)
  }

  /** Removes a checkpoint file. An error is only reported, because the next open removes leftover files. */
  remove({ number }: Pick<Checkpoint, 'number'>): void {
    bestEffort(
      () => removeFile(this.#filePath(number)),
      (error) => this.#report?.('clean_up', error),
    )
  }

  #filePath(number: number): Path {
    return this.#directory.join(checkpointName(number))
  }
}

export function checkpointName(number: number): string {
  return numberedName('checkpoint', number)
}

function checksumOf(applied: AppliedState): number {
  return crc32(encodeApplied(applied), 0)
}

/** Yields the content of `file`. Each chunk is valid until the next is requested. */
async function* readChunks(file: OpenFile, chunkBytes: number): AsyncIterable<Uint8Array> {
  const buffer = Buffer.allocUnsafeSlow(chunkBytes)
  for (let offset = 0; ; offset += buffer.length) {
    const chunk = await readFully(file, buffer, offset)
    yield chunk
    if (chunk.length < buffer.length) return
  }
}
