import { decorate, type OpenFile, Path } from '../../base/files/index.ts'
import { CorruptionError, errnoOf, hasCode, messageOf } from '../../base/index.ts'
import { SimulatedDisk } from '../../disk/index.ts'

const pageBytes = 4096
/** `EUCLEAN`, for which Node has no name. */
const structureNeedsCleaning = 117

/** Returns whether the disk or the file system reports its own data as bad. */
function isMediaError(error: unknown): boolean {
  return hasCode(error, 'EIO', 'EBADMSG') || errnoOf(error) === structureNeedsCleaning
}

/** Converts a media error, or an error caused by one, into a `CorruptionError`. Rethrows any other error. */
export function asUnreadable(path: Path | string, error: unknown): CorruptionError {
  const cause = [error, (error as Error).cause].find(isMediaError)
  if (cause === undefined) throw error
  return new CorruptionError({ log: `${path}` }, `the disk cannot read ${path}: ${messageOf(cause)}`, {
    cause,
  })
}

/**
 * Reads unreadable pages as zeros, so that checksums reject only the affected records, and lists those pages.
 */
export class BadSectors {
  /** The directory, on a file system that tolerates media errors. */
  readonly root: Path
  readonly #pages = new Map<string, Set<number>>()
  readonly #unreadable = new Map<string, CorruptionError>()

  constructor({ absolute, fileSystem }: Path) {
    const tolerant = decorate(fileSystem, {
      readdirSync: (path) => this.#tryTo(path, () => fileSystem.readdirSync(path)) ?? [],
      statSync: (path) => this.#tryTo(path, () => fileSystem.statSync(path)),
      openSync: (path, mode) => {
        const open = () => fileSystem.openSync(path, mode)
        // A file that cannot be opened reads as empty.
        const file =
          mode === 'read'
            ? (this.#tryTo(path, open) ?? new SimulatedDisk().openSync('/empty', 'create'))
            : open()
        const readSync = (buffer: Uint8Array, position: number): number =>
          this.#read(path, file, buffer, position)
        return decorate(file, { readSync, read: async (buffer, position) => readSync(buffer, position) })
      },
    })
    this.root = new Path(absolute, tolerant)
  }

  /** Returns one error for each unreadable region encountered so far. */
  errors(): CorruptionError[] {
    const regions = [...this.#pages].flatMap(([file, pages]) =>
      [...pages]
        .filter((page) => !pages.has(page - 1))
        .map((first) => {
          let end = first
          while (pages.has(end)) end += 1
          const offset = first * pageBytes
          const problem = `the disk cannot read bytes ${offset} to ${end * pageBytes - 1} of ${file}`
          return new CorruptionError({ log: this.root.absolute, file, offset }, problem)
        }),
    )
    return [...this.#unreadable.values(), ...regions]
  }

  #tryTo<T>(path: string, read: () => T): T | undefined {
    try {
      return read()
    } catch (error) {
      this.#unreadable.set(path, asUnreadable(path, error))
      return undefined
    }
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
        if (!isMediaError(error)) throw error
      }
    }
    this.#pages.set(path, (bad ?? new Set<number>()).add(page))
    return Math.max(0, Math.min(restOfPage.fill(0).length, file.statSync().size - position))
  }
}
