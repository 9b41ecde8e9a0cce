/** Large metadata values have their own files, so that segment summaries do not repeat them. */

import { crc32 } from 'node:zlib'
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
import { type BackgroundReporter, CorruptionError, hasCode } from '../../../base/index.ts'
import { isFile, type MetaValue, type ValueFile } from './change.ts'

export const maxInlineBytes = 4096

export function valueFileName(number: number): string {
  return numberedName('value', number)
}

export class ValueFiles {
  readonly #directory: Path
  readonly #log: string
  readonly #report: BackgroundReporter | undefined
  /** The values whose files are not durable yet, by file number. */
  readonly #unwritten = new Map<number, Uint8Array>()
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

  /** Copies a large value, and returns its reference. The value is readable before its file is written. */
  add(value: Uint8Array): ValueFile {
    const number = ++this.#last
    this.#unwritten.set(number, new Uint8Array(value))
    return { number, bytes: value.length, checksum: crc32(value) }
  }

  /** Makes an added value durable. It cannot wait for {@link write}, so it writes the same bytes again. */
  writeSync({ number }: ValueFile): void {
    const value = this.#unwritten.get(number)
    if (value === undefined) return
    assertSpace(this.#directory, value.length)
    this.#directory.join(valueFileName(number)).withFile('create', (file) => {
      writeFullySync(file, value, 0)
      file.flushSync()
    })
    flushDirectorySync(this.#directory)
    this.#unwritten.delete(number)
  }

  /** Makes an added value durable, off the event loop. */
  async write({ number }: ValueFile): Promise<void> {
    const value = this.#unwritten.get(number)
    if (value === undefined) return
    const file = this.#directory.join(valueFileName(number)).open('create')
    try {
      await writeFully(file, [value], 0)
      await file.flush()
    } finally {
      file.closeSync()
    }
    await flushDirectory(this.#directory)
    this.#unwritten.delete(number)
  }

  remove({ number }: Pick<ValueFile, 'number'>): void {
    this.#unwritten.delete(number)
    const path = this.#directory.join(valueFileName(number))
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
    const bytes = this.#unwritten.get(value.number) ?? this.#loaded.get(value.number) ?? this.#readFile(file)
    if (bytes?.length === value.bytes && crc32(bytes) === value.checksum) return new Uint8Array(bytes)
    const problem = bytes === undefined ? 'is missing' : 'fails its checksum'
    throw new CorruptionError({ log: this.#log, file }, `${file}, with the metadata "${key}", ${problem}`)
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
