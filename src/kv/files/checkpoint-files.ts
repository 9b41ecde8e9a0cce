/** Files with a whole state each. One counts when the journal names it. */

import type { FailpointRegistry } from '../../../failpoints/index.ts'
import { FormatVersionError, hitSite } from '../../base/index.ts'
import { crc32, GrowingMemory } from '../../codec/index.ts'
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
import type { Checkpoint } from './baseline.ts'
import { addMembership, checkpointVersion, encodePages, IndexReader } from './checkpoint-format.ts'
import { CheckpointReader } from './checkpoint-reader.ts'
import { MapState } from './map-state.ts'

const firstIndexBytes = 4096

export class CheckpointFiles {
  readonly #directory: Path
  readonly #log: string
  readonly #failpoints: FailpointRegistry | undefined
  #last = 0

  constructor(directory: Path, log: string, failpoints: FailpointRegistry | undefined) {
    this.#directory = directory
    this.#log = log
    this.#failpoints = failpoints
  }

  /** Removes the files that a crash left: all but the needed one. Returns their names. */
  tidy(needed: Checkpoint | undefined): string[] {
    const numbers = parseNumberedNames('checkpoint', this.#directory.names())
    this.#last = Math.max(0, ...numbers)
    const left = numbers.filter((number) => number !== needed?.number)
    for (const number of left) this.remove({ number })
    return left.map(checkpointName)
  }

  /**
   * Writes `state`, which must not change meanwhile. On disk when it resolves.
   * @throws the reason of `signal`, and errors of the file system
   */
  async write({ maps, head, counts }: MapState, signal: AbortSignal): Promise<Checkpoint> {
    assertSpace(this.#directory, counts.bytes)
    const number = ++this.#last
    const file = new GrowingFile(this.#pathOf(number))
    const append = async (chunks: readonly Uint8Array[]): Promise<void> => {
      hitSite(this.#failpoints, 'state.files.checkpoint.write')
      await file.append(chunks)
      signal.throwIfAborted()
    }
    try {
      const index = new GrowingMemory(firstIndexBytes)
      for await (const pages of encodePages(maps, index)) await append(pages)
      if (head.membership !== undefined) addMembership(index, head.membership)
      const part = { offset: file.bytes, bytes: index.length, checksum: crc32(index.bytes, 0) }
      await append([index.bytes])
      await file.seal()
      await flushDirectory(this.#directory)
      signal.throwIfAborted()
      hitSite(this.#failpoints, 'state.files.checkpoint.written')
      return { version: checkpointVersion, number, index: part, applied: head.applied, counts }
    } catch (error) {
      // Another owner may be at work by then, who removes it.
      if (!signal.aborted) this.remove({ number })
      throw error
    } finally {
      await file.close()
    }
  }

  /**
   * The state in a checkpoint, of which only the index is read: the rest is when it is needed. `isAllNeeded`: much of it will be, and soon.
   * @throws {CorruptionError} it is missing, or is not what was written; so does whoever comes by a part that is damaged
   * @throws {FormatVersionError} it has another format
   */
  async read(checkpoint: Checkpoint, isAllNeeded: boolean): Promise<MapState> {
    const { version = 1, number, index, applied, counts } = checkpoint
    if (version !== checkpointVersion)
      throw new FormatVersionError(this.#log, version, checkpointVersion, checkpointName(number))
    const file = new CheckpointReader(this.#pathOf(number), { log: this.#log, file: checkpointName(number) })
    try {
      const reader = new IndexReader(await file.read(index))
      const rows = await reader.map(counts.keys, (page) => file.readSync(page))
      const leases = await reader.map(counts.leases, (page) => file.readSync(page))
      const head = Object.freeze({ applied: Object.freeze(applied), membership: reader.membership() })
      if (isAllNeeded) file.readAhead(index.offset).catch(() => undefined)
      return new MapState({ maps: [rows, leases], head, file })
    } catch (error) {
      file.release()
      throw error
    }
  }

  /** What cannot be removed now is removed at the next open. */
  remove({ number }: Pick<Checkpoint, 'number'>): void {
    bestEffort(() => removeFile(this.#pathOf(number)))
  }

  #pathOf(number: number): Path {
    return this.#directory.join(checkpointName(number))
  }
}

export function checkpointName(number: number): string {
  return numberedName('checkpoint', number)
}
