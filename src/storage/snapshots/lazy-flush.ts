/**
 * Makes what a store has found at its open durable, once something relies on it.
 *
 * The previous owner may have been killed between a rename and its flush, and the directory may be a copy that was
 * never flushed. Nothing on disk rules that out. But flushing every snapshot at each open would stop a node with
 * hundreds of groups for seconds, although most of those snapshots are never used again.
 */
import {
  flushDirectory,
  flushDirectorySync,
  flushFile,
  flushFileSync,
  isInaccessible,
  type Path,
  parentsToFlush,
} from '../../base/files/index.ts'
import { HoldfastError, toInDoubtError } from '../../base/index.ts'
import { dataName, metadataName } from './directory-names.ts'
import type { SnapshotContext } from './snapshot-context.ts'

interface Target {
  readonly path: Path
  readonly isFile?: true
}

const operation = 'flush a snapshot'

export class LazyFlush {
  readonly #directory: Path
  readonly #context: SnapshotContext
  readonly #foundIds: ReadonlySet<string>
  /** The absolute paths that have been flushed. */
  readonly #flushed = new Set<string>()
  #parents: readonly Target[] | undefined
  /** The error of a failed fsync. It is thrown again, because a second fsync would succeed without writing. */
  #failure: Error | undefined

  /** @param foundIds The snapshots that exist now. Later ones are durable when they are published. */
  constructor(directory: Path, context: SnapshotContext, foundIds: readonly string[]) {
    this.#directory = directory
    this.#context = context
    this.#foundIds = new Set(foundIds)
  }

  /** Makes the path of the store's directory durable, which a new snapshot relies on. */
  flushParents(): Promise<void> {
    return this.#flushAll(this.#findParents())
  }

  /** @throws {WriteFailedError} If the snapshot cannot be made durable. */
  flushSnapshot(id: string): Promise<void> {
    return this.#flushAll(this.#targetsOf(id))
  }

  /** Blocking form of {@link flushSnapshot}. */
  flushSnapshotSync(id: string): void {
    for (const { path, isFile } of this.#unflushed(this.#targetsOf(id)))
      try {
        if (isFile) flushFileSync(path)
        else flushDirectorySync(path)
      } catch (error) {
        if (!isInaccessible(error)) throw this.#fail(error)
      }
  }

  async #flushAll(targets: readonly Target[]): Promise<void> {
    for (const { path, isFile } of this.#unflushed(targets))
      try {
        await (isFile ? flushFile(path) : flushDirectory(path))
      } catch (error) {
        if (!isInaccessible(error)) throw this.#fail(error)
      }
  }

  /** Yields the targets that still need a flush. One counts as flushed when the caller asks for the next. */
  *#unflushed(targets: readonly Target[]): Generator<Target> {
    for (const target of targets) {
      if (this.#flushed.has(target.path.absolute)) continue
      if (this.#failure === undefined) yield target
      // Check again, because a concurrent flush of the same file may have received its error.
      if (this.#failure !== undefined) throw this.#failure
      this.#flushed.add(target.path.absolute)
    }
  }

  #targetsOf(id: string): Target[] {
    if (!this.#foundIds.has(id)) return []
    const snapshot = this.#directory.join(id)
    return [
      { path: snapshot.join(dataName), isFile: true },
      { path: snapshot.join(metadataName), isFile: true },
      { path: snapshot },
      { path: this.#directory },
      ...this.#findParents(),
    ]
  }

  #findParents(): readonly Target[] {
    try {
      this.#parents ??= parentsToFlush(this.#directory).map((path) => ({ path }))
      return this.#parents
    } catch (error) {
      throw this.#fail(error)
    }
  }

  #fail(error: unknown): unknown {
    if (error instanceof HoldfastError || (error as NodeJS.ErrnoException).syscall !== 'fsync')
      return this.#context.asWriteFailure(operation, error)
    this.#failure = toInDoubtError({ log: this.#context.name, operation }, error)
    return this.#failure
  }
}
