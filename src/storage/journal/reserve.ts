/**
 * Preallocated files that keep votes and purges working on a full disk.
 *
 * Two files suffice indefinitely: a segment without entries is obsolete as soon as the next one is durable,
 * and then returns to the reserve. The third is for entries that replace truncated ones, or in a shared journal
 * for those that it rewrites. New entries are accepted only while the reserve is complete, so they can never use it up.
 */
import assert from 'node:assert/strict'
import { bestEffort, flushFileSync, numberedName, type OpenFile, type Path } from '../../base/files/index.ts'
import { allocateFileSync, roundUpToPage } from './segment-file.ts'
import { fullSegmentBytes } from './segment-size.ts'

/** A write's claim on the reserve. */
export type WritePriority = 'normal' | 'replacement' | 'essential'

/** The number of files between which votes can alternate forever. */
export const filesForVotes = 2
/** The number of files that must remain after a write of each priority. */
const filesToKeep: Readonly<Record<WritePriority, number>> = {
  normal: 3,
  replacement: filesForVotes,
  essential: 0,
}
export const minReserveBytes: number = 16 * 1024

/** Returns the default size of a reserve file, which is reduced if segments are small. */
export function defaultReserveBytes(directory: Path, segmentBytes: number | undefined): number {
  return Math.max(minReserveBytes, Math.min(256 * 1024, segmentBytes ?? fullSegmentBytes(directory)))
}

export class Reserve {
  readonly #flushDirectorySync: () => void
  readonly #present: Path[] = []
  readonly #missing: Path[] = []
  #fileBytes: number

  /**
   * @param fileBytes The file size, in case no file is present.
   * @param flushDirectorySync Flushes `directory`, so that its owner learns of a failure.
   */
  constructor(directory: Path, fileBytes: number, flushDirectorySync: () => void) {
    this.#flushDirectorySync = flushDirectorySync
    const sizes: number[] = []
    for (let number = 1; number <= filesToKeep.normal; number++) {
      const path = directory.join(numberedName('reserve', number))
      const size = path.stat()?.size ?? 0
      if (size < minReserveBytes) this.#missing.push(path)
      else {
        this.#present.push(path)
        sizes.push(size)
      }
    }
    this.#fileBytes = sizes.length > 0 ? Math.min(...sizes) : fileBytes
  }

  /** Minimum size of each file. */
  get fileBytes(): number {
    return this.#fileBytes
  }

  get totalBytes(): number {
    return this.#present.length * this.#fileBytes
  }

  /** Whether taking a file would leave none. */
  get isAlmostEmpty(): boolean {
    return this.#present.length === 1
  }

  /** Returns whether a write of `priority` may proceed after taking `files` files. */
  admits(priority: WritePriority, files = 0): boolean {
    return this.#present.length - files >= filesToKeep[priority]
  }

  /** Allocates the missing files, and enlarges all of them if they are smaller than `minBytes`. */
  replenish(minBytes = 0): void {
    while (this.#missing.length > 0) this.#add((path) => allocateFileSync(path, this.#fileBytes))
    this.#flushDirectorySync()
    if (minBytes <= this.#fileBytes) return
    // Leave headroom, so that a growing summary does not enlarge the reserve with every commit.
    const fileBytes = roundUpToPage(1.5 * minBytes)
    try {
      for (const path of this.#present) allocateFileSync(path, fileBytes)
      this.#flushDirectorySync()
    } catch (error) {
      // The caller gets the first error, and `moveTo` equalizes again before it uses a file.
      bestEffort(() => this.#equalize())
      throw error
    }
    this.#fileBytes = fileBytes
  }

  moveTo(target: Path): void {
    const path = this.#present.at(-1)
    assert(path !== undefined, 'the reserve has a file')
    this.#equalize()
    // Flush the file's size and name first, or a crash could leave it under an obsolete segment's name too.
    flushFileSync(path)
    this.#flushDirectorySync()
    path.renameTo(target)
    this.#present.pop()
    this.#missing.push(path)
  }

  needs(fileBytes: number): boolean {
    return this.#missing.length > 0 && fileBytes >= this.#fileBytes
  }

  /**
   * Takes over an obsolete segment. Deleting it and allocating a file could lose the space to another
   * process.
   */
  adopt(segment: Path, file: OpenFile): void {
    this.#shrink(file)
    this.#add((path) => segment.renameTo(path))
  }

  /**
   * Undoes a partial enlargement, because recovery assumes that all reserve files have the same size.
   */
  #equalize(): void {
    for (const path of this.#present)
      if (path.stat()?.size !== this.#fileBytes) path.withFile('write', (file) => this.#shrink(file))
  }

  #shrink(file: OpenFile): void {
    file.truncateSync(this.#fileBytes)
    file.flushSync()
  }

  #add(create: (path: Path) => void): void {
    const path = this.#missing.at(-1)
    assert(path !== undefined, 'the reserve is incomplete')
    create(path)
    this.#missing.pop()
    this.#present.push(path)
  }
}
