import { CorruptionError } from '../../errors.ts'
import { decorate, hasCode, type OpenFile, Path } from '../../files/index.ts'

const pageBytes = 4096

/** Reads unreadable pages as zeros, so that checksums reject only the affected records, and lists those pages. */
export class BadSectors {
  /** The directory, on a file system that tolerates `EIO` from reads. */
  readonly root: Path
  readonly #pages = new Map<string, Set<number>>()

  constructor({ absolute, fileSystem }: Path) {
    const tolerant = decorate(fileSystem, {
      openSync: (path, mode) => {
        const file = fileSystem.openSync(path, mode)
        const readSync = (buffer: Uint8Array, position: number): number =>
          this.#read(path, file, buffer, position)
        return decorate(file, { readSync, read: async (buffer, position) => readSync(buffer, position) })
      },
    })
    this.root = new Path(absolute, tolerant)
  }

  /** Returns one error for each unreadable region met so far. */
  defects(): CorruptionError[] {
    return [...this.#pages].flatMap(([file, pages]) =>
      [...pages]
        .filter((page) => !pages.has(page - 1))
        .map((first) => {
          let end = first
          while (pages.has(end)) end += 1
          const offset = first * pageBytes
          const problem = `the disk cannot read bytes ${offset} to ${end * pageBytes - 1} of ${file} (EIO)`
          return new CorruptionError({ log: this.root.absolute, file, offset }, problem)
        }),
    )
  }

  #read(path: string, file: OpenFile, buffer: Uint8Array, position: number): number {
    const page = Math.floor(position / pageBytes)
    const restOfPage = buffer.subarray(0, (page + 1) * pageBytes - position)
    const bad = this.#pages.get(path)
    // A failing read can take seconds, so read a known bad file page by page, and never retry a bad page.
    for (const part of bad === undefined ? [buffer, restOfPage] : bad.has(page) ? [] : [restOfPage]) {
      try {
        return file.readSync(part, position)
      } catch (error) {
        if (!hasCode(error, 'EIO')) throw error
      }
    }
    this.#pages.set(path, (bad ?? new Set<number>()).add(page))
    return Math.max(0, Math.min(restOfPage.fill(0).length, file.statSync().size - position))
  }
}
