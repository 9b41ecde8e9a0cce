/** Large metadata values have their own files, so that segment checkpoints do not repeat them. */
import { crc32 } from 'node:zlib'
import { CorruptionError } from '../../base/index.ts'
import {
  assertSpace,
  bestEffort,
  createFileSync,
  flushDirectorySync,
  hasCode,
  numberedName,
  type Path,
  parseNumberedNames,
  readFileSync,
  removeFile,
} from '../../files/index.ts'
import { isFile, type MetaValue, type ValueFile } from './change.ts'

export const maxInlineBytes = 4096

export function valueFileName(number: number): string {
  return numberedName('value', number)
}

export class ValueFiles {
  readonly #directory: Path
  readonly #log: string
  #last = 0

  constructor(directory: Path, log: string) {
    this.#directory = directory
    this.#log = log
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

  /** Returns a copy of a small value. Writes a large one to a durable file and returns the reference. */
  store(value: Uint8Array): MetaValue {
    if (value.length <= maxInlineBytes) return new Uint8Array(value)
    assertSpace(this.#directory, value.length)
    const number = ++this.#last
    try {
      createFileSync(this.#directory.join(valueFileName(number)), value)
      flushDirectorySync(this.#directory)
    } catch (error) {
      this.remove({ number })
      throw error
    }
    return { number, bytes: value.length, checksum: crc32(value) }
  }

  remove({ number }: Pick<ValueFile, 'number'>): void {
    bestEffort(() => removeFile(this.#directory.join(valueFileName(number))))
  }

  /** Returns a copy. @throws {CorruptionError} If the file is missing or fails its checksum. */
  read(key: string, value: MetaValue): Uint8Array {
    if (!isFile(value)) return new Uint8Array(value)
    const file = valueFileName(value.number)
    const bytes = this.#readFile(file)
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
