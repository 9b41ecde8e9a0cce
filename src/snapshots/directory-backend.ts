/** Snapshots in the files of a directory. */
import {
  type FileStats,
  flushDirectory,
  flushDirectorySync,
  makeDirectoryDurable,
  type OpenFile,
  openPinned,
  type Path,
  readFileSync,
} from '../files/index.ts'
import {
  dataName,
  discard,
  idOf,
  listOurNames,
  metadataName,
  ours,
  removedSuffix,
} from './directory-names.ts'
import { isAbsent, isLoss, snapshotDefect, snapshotNotFound } from './snapshot-defects.ts'
import { parseSnapshotId } from './snapshot-id.ts'
import type { SnapshotHead, SnapshotInfo } from './snapshot-info.ts'
import { decodeSnapshotMetadata, metadataBytesMax } from './snapshot-metadata.ts'
import { StagedDirectory } from './staged-directory.ts'

export class DirectoryBackend {
  readonly #directory: Path
  /** Of the store, for errors. */
  readonly #name: string

  constructor(directory: Path, name: string) {
    this.#directory = directory
    this.#name = name
  }

  /** Makes the directory if it is not there, and clears away what a crash left of writing and removing. */
  prepare(): this {
    const directory = this.#directory
    makeDirectoryDurable(directory)
    // A snapshot that was published right before a crash may not be durable yet; and the files of one that was being removed may go only
    // when its name is gone for good.
    flushDirectorySync(directory)
    for (const left of listOurNames(directory)) if (idOf(left) !== left) discard(directory.join(left))
    return this
  }

  ids(): string[] {
    return listOurNames(this.#directory)
      .filter((name) => idOf(name) === name)
      .sort()
      .reverse()
  }

  lastStamp(): number {
    const stamps = listOurNames(this.#directory).map((name) => parseSnapshotId(idOf(name))?.stamp ?? 0)
    return stamps.reduce((left, right) => Math.max(left, right), 0)
  }

  inspect(id: string, operation: string): SnapshotInfo {
    const path = this.#pathOf(id, operation)
    const foreign = path.entries().find(({ name }) => !ours.includes(name))
    if (foreign !== undefined) {
      const what = `its directory has ${JSON.stringify(foreign.name)}, which is not of it`
      throw snapshotDefect(id, 'corrupt', what)
    }
    const info = decodeSnapshotMetadata(this.#name, id, readMetadata(path, id))
    const { size } = fileIn(path, id, dataName)
    if (size < info.bytes)
      throw snapshotDefect(id, 'incomplete', `its data have ${size} bytes of ${info.bytes}`)
    if (size > info.bytes)
      throw snapshotDefect(id, 'corrupt', `its data have ${size} bytes where ${info.bytes} belong`)
    return info
  }

  stage(head: SnapshotHead): StagedDirectory {
    return new StagedDirectory(this.#directory, head)
  }

  /**
   * The names go first, and durably: else a loss of power could leave a snapshot without its data. When that fails the files stay, and
   * the next open of the store clears them away.
   */
  async remove(ids: readonly string[], beforeEach: () => void): Promise<void> {
    if (ids.length === 0) return
    const removed = ids.map((id) => {
      beforeEach()
      const path = this.#pathOf(id, 'remove')
      const renamed = this.#directory.join(id + removedSuffix)
      path.renameTo(renamed)
      return renamed
    })
    await flushDirectory(this.#directory)
    for (const path of removed) discard(path)
  }

  /** Pins the data, so that it stays readable if the snapshot is removed. */
  openData(id: string): OpenFile {
    try {
      return openPinned(this.#directory.join(id, dataName))
    } catch (error) {
      if (isAbsent(error)) throw snapshotNotFound(id, 'open')
      throw isLoss(error) ? snapshotDefect(id, 'corrupt', 'its data cannot be read', error) : error
    }
  }

  #pathOf(id: string, operation: string): Path {
    if (this.ids().includes(id)) return this.#directory.join(id)
    throw snapshotNotFound(id, operation)
  }
}

function readMetadata(path: Path, id: string): Uint8Array {
  const { size } = fileIn(path, id, metadataName)
  if (size > metadataBytesMax) throw snapshotDefect(id, 'corrupt', `its metadata have ${size} bytes`)
  try {
    return readFileSync(path.join(metadataName))
  } catch (error) {
    if (!isLoss(error)) throw error
    throw snapshotDefect(id, 'corrupt', 'its metadata cannot be read', error)
  }
}

/** Looked at before it is opened: opening a pipe would wait for its other end. */
function fileIn(path: Path, id: string, name: string): FileStats {
  const entry = path.entries().find((found) => found.name === name)
  if (entry !== undefined && entry.kind !== 'file')
    throw snapshotDefect(id, 'corrupt', `its ${name} is not a file`)
  const stats = path.join(name).stat()
  if (stats === undefined) throw snapshotDefect(id, 'incomplete', `its ${name} file is missing`)
  return stats
}
