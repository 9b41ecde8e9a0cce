/** Large metadata values have their own files, so that segment summaries do not repeat them. */

import { crc32 } from '../../../base/codec/index.ts'
import {
  assertSpace,
  bestEffort,
  flushDirectory,
  flushDirectorySync,
  numberedName,
  type Path,
  parseNumberedNames,
  readFileSync,
  removeFile,
  writeFully,
  writeFullySync,
} from '../../../base/files/index.ts'
import { type BackgroundReporter, CorruptionError, hasCode, isOutOfDescriptors } from '../../../base/index.ts'
import type { ReferencedFiles } from '../../journal/index.ts'
import { isFile, type MetaValue, type ValueFile } from './change.ts'

export const maxInlineBytes = 4096

/** The file system can combine flushes that are in flight together. Each needs a file descriptor. */
const maxConcurrentFlushes = 5

interface UndurableFile {
  /** Absent once only the file's name is still to be flushed. */
  unflushed: Uint8Array | undefined
}

export function valueFileName(number: number): string {
  return numberedName('value', number)
}

export class ValueFiles implements ReferencedFiles {
  readonly #directory: Path
  readonly #log: string
  readonly #report: BackgroundReporter | undefined
  /** A file stays here until it is durable, so that a blocking flush can take over at any point. */
  readonly #undurable = new Map<number, UndurableFile>()
  /** The unverified contents of the files passed to {@link load}, by file number. */
  readonly #loaded = new Map<number, Uint8Array | undefined>()
  #last = 0

  /** @param report Needed by the owner, who removes files. */
  constructor(directory: Path, log: string, report?: BackgroundReporter) {
    this.#directory = directory
    this.#log = log
    this.#report = report
  }

  /**
   * Deletes the files that `values` does not reference. The commits that set `values` must be durable.
   */
  removeOrphans(values: Iterable<MetaValue>): void {
    const needed = new Set([...values].filter(isFile).map(({ number }) => number))
    for (const number of [...needed, ...parseNumberedNames('value', this.#directory.names())]) {
      this.#last = Math.max(this.#last, number)
      if (!needed.has(number)) this.remove({ number })
    }
  }

  /**
   * Writes a large value to a new file, and returns its reference. That always blocks, so that a lack of space,
   * quota or inodes shows while the commit can still be rejected. The file's flush can be left to the
   * journal, and that of its directory always is.
   * @throws A system error. The file has then been removed.
   */
  add(value: Uint8Array, flush: 'blocking' | 'background'): ValueFile {
    assertSpace(this.#directory, value.length)
    const unflushed = flush === 'blocking' ? undefined : new Uint8Array(value)
    const number = ++this.#last
    try {
      this.#pathOf(number).withFile('create', (file) => {
        writeFullySync(file, value, 0)
        if (flush === 'blocking') file.flushSync()
      })
    } catch (error) {
      this.remove({ number })
      throw error
    }
    this.#undurable.set(number, { unflushed })
    return { number, bytes: value.length, checksum: crc32(value, 0) }
  }

  undurable(): number[] {
    return [...this.#undurable.keys()]
  }

  isDurable(number: number): boolean {
    return !this.#undurable.has(number)
  }

  /**
   * Both flushes write the bytes again. If the kernel has failed to write them back, it has marked their pages as
   * clean, and another descriptor may have consumed the error. A flush alone would then succeed without the data.
   */
  flushSync(): void {
    if (this.#undurable.size === 0) return
    for (const [number, undurable] of this.#undurable) {
      const { unflushed } = undurable
      if (unflushed === undefined) continue
      this.#pathOf(number).withFile('write', (file) => {
        writeFullySync(file, unflushed, 0)
        file.flushSync()
      })
      undurable.unflushed = undefined
    }
    flushDirectorySync(this.#directory)
    this.#undurable.clear()
  }

  /** Flushes a few files at a time, and then their directory. */
  async flush(
    numbers: readonly number[],
    isOwner: () => boolean,
    onFailure: (cause: unknown) => void,
  ): Promise<void> {
    const queue = [...numbers]
    while (queue.length > 0 && isOwner()) {
      const errors: unknown[] = []
      const flushes = queue.splice(-maxConcurrentFlushes).map((number) =>
        this.#flushFile(number).catch((error) => {
          errors.push(error)
          if (isOutOfDescriptors(error)) queue.push(number)
          else onFailure(error)
        }),
      )
      await Promise.all(flushes)
      for (const error of errors) if (!isOutOfDescriptors(error)) throw error
      // As long as one file finds a descriptor, a lack of them is no failure. The flushes only overlap less.
      if (errors.length === flushes.length) throw errors[0]
    }
    if (!isOwner() || numbers.every((number) => this.isDurable(number))) return
    await flushDirectory(this.#directory)
    for (const number of numbers) this.#undurable.delete(number)
  }

  async #flushFile(number: number): Promise<void> {
    const undurable = this.#undurable.get(number)
    if (undurable?.unflushed === undefined) return
    const file = this.#pathOf(number).open('write')
    try {
      await writeFully(file, [undurable.unflushed], 0)
      await file.flush()
      undurable.unflushed = undefined
    } finally {
      file.closeSync()
    }
  }

  remove({ number }: Pick<ValueFile, 'number'>): void {
    this.#undurable.delete(number)
    const path = this.#pathOf(number)
    // The value of a rejected commit may have no file.
    bestEffort(
      () => path.exists() && removeFile(path),
      (error) => this.#report?.('clean_up', error),
    )
  }

  /** Keeps a file in memory, so that a view can read the value after the owner has replaced it. */
  load({ number }: ValueFile): void {
    this.#loaded.set(number, this.#readFile(valueFileName(number)))
  }

  /** Returns a copy. @throws {CorruptionError} If the file is missing or fails its checksum. */
  read(key: string, value: MetaValue): Uint8Array {
    if (!isFile(value)) return new Uint8Array(value)
    const file = valueFileName(value.number)
    const bytes =
      this.#undurable.get(value.number)?.unflushed ?? this.#loaded.get(value.number) ?? this.#readFile(file)
    if (bytes?.length === value.bytes && crc32(bytes, 0) === value.checksum) return new Uint8Array(bytes)
    const problem = bytes === undefined ? 'is missing' : 'fails its checksum'
    throw new CorruptionError({ log: this.#log, file }, `${file}, with the metadata "${key}", ${problem}`)
  }

  #pathOf(number: number): Path {
    return this.#directory.join(valueFileName(number))
  }

  #readFile(name: string): Buffer | undefined {
    try {
      return readFileSync(this.#directory.join(name))
    } catch (error) {
      if (hasCode(error, 'ENOENT')) return undefined
      throw error
    }
  }
}
