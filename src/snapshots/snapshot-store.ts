/**
 * The snapshots of one node. A snapshot is there whole and unchanged, or it is not there: it is written beside the others under a name that
 * means nothing, and gets its own name by one rename after everything in it was synced.
 *
 * Assumes that a directory has one store at a time, in all processes: who opens the log beside it holds the lock for both.
 * Assumes of the disk what `src/files` does, and does not believe it of what is read back: see {@link SnapshotReader}.
 */

import type { FailpointRegistry } from '../../failpoints/index.ts'
import {
  checkDirectory,
  checkIndex,
  failpointsOr,
  InvalidArgumentError,
  SnapshotError,
  type SnapshotOperation,
  type StoreObserver,
  silentObserver,
  snapshotSites,
} from '../base/index.ts'
import { SimulatedDisk } from '../disk/index.ts'
import { type FileSystemOptions, Path } from '../files/index.ts'
import { DirectoryBackend } from './directory-backend.ts'
import { SnapshotContext } from './snapshot-context.ts'
import { saysUnusable, snapshotNotFound, snapshotsClosed } from './snapshot-defects.ts'
import { SnapshotFile } from './snapshot-file.ts'
import { createSnapshotId } from './snapshot-id.ts'
import { checkMeta, type SnapshotInfo, type SnapshotMeta, type UnusableSnapshot } from './snapshot-info.ts'
import { createReader, type SnapshotReader } from './snapshot-reader.ts'
import { SnapshotWriter } from './snapshot-writer.ts'

export interface SnapshotStoreOptions extends FileSystemOptions {
  /** In errors, events and metrics: the name of the log that the snapshots are of. Default `log`. */
  readonly name?: string | undefined
  readonly observer?: StoreObserver | undefined
  readonly failpoints?: FailpointRegistry | undefined
}

export interface CreateSnapshotOptions {
  /** Whose state it is, for the observer: this node's own (`create`) or a leader's (`install`). Default `create`. */
  readonly operation?: Extract<SnapshotOperation, 'create' | 'install'> | undefined
}

export interface ReadSnapshotOptions {
  /** Aborting it ends the reading with an `AbortError`. Default: none. */
  readonly signal?: AbortSignal | undefined
}

/** What `SnapshotStore.latestUsable` found. */
export interface LatestSnapshot {
  /** The newest snapshot whose every byte was read and is right; `undefined` when there is none. */
  readonly info: SnapshotInfo | undefined
  /** Those that are newer and cannot be used, newest first. */
  readonly unusable: readonly UnusableSnapshot[]
}

/** Tells a store which of its snapshots fit the log beside it. Not for embedders. */
export let setFitting: (store: SnapshotStore, isFitting: (info: SnapshotInfo) => boolean) => void

/** The snapshots of one node. Every method throws {@link SnapshotError} of kind `closed` after `close`. */
export class SnapshotStore {
  readonly #backend: DirectoryBackend
  readonly #context: SnapshotContext
  /** Writers and readers that are not at their end. */
  readonly #streams = new Set<SnapshotWriter | SnapshotReader>()
  readonly #hidden = new Set<string>()
  /** Ids of which it was found out that they cannot be used. */
  readonly #damaged = new Set<string>()
  /** Greater than the moment in every id that was seen, so that ids grow also while the clock goes back. */
  #nextStamp: number
  /** A leader's snapshot may be there before the log can begin with it, and until then an older one must not go. */
  #isFitting: (info: SnapshotInfo) => boolean = () => true
  #isClosed = false

  static {
    setFitting = (store, isFitting) => {
      store.#isFitting = isFitting
    }
  }

  /** `open`, or a {@link MemorySnapshotStore}, is the way to one. */
  protected constructor(
    openBackend: (name: string) => DirectoryBackend,
    { name = 'log', observer = silentObserver, ...options }: SnapshotStoreOptions,
  ) {
    const failpoints = failpointsOr(options.failpoints)
    failpoints.declare(snapshotSites)
    this.#context = new SnapshotContext(name, failpoints, observer)
    try {
      this.#backend = openBackend(name)
      this.#nextStamp = this.#backend.lastStamp() + 1
    } catch (error) {
      throw this.#context.asWriteFailure('open snapshots', error)
    }
  }

  /**
   * Opens the snapshots in `directory`, which is made if it is not there, and clears away what writings and removals left that
   * a crash cut short. What has any other name than ours is never touched. What is listed afterwards is durable.
   * @throws {WriteFailedError} the directory cannot be made, synced or cleared
   * @throws {InvalidArgumentError} `directory` is a file
   */
  static open(directory: string, options: SnapshotStoreOptions = {}): SnapshotStore {
    checkDirectory(directory)
    return new SnapshotStore(
      (name) => new DirectoryBackend(new Path(directory, options.fileSystem), name).prepare(),
      options,
    )
  }

  /** Looks at the snapshots in `directory`, also beside their owner: nothing is made, cleared or synced. Only to read from. */
  static view(directory: string, options: SnapshotStoreOptions = {}): SnapshotStore {
    return new SnapshotStore(
      (name) => new DirectoryBackend(new Path(directory, options.fileSystem), name),
      options,
    )
  }

  /**
   * Begins a snapshot: write its data into what is returned, and then `finish` it. Several may be written at once.
   * @throws {InvalidArgumentError} `meta` is not one
   * @throws {WriteFailedError} the disk refused; nothing was begun
   */
  create(meta: SnapshotMeta, options: CreateSnapshotOptions = {}): SnapshotWriter {
    this.#assertOpen('create a snapshot')
    checkMeta(meta)
    const { operation = 'create' } = options
    const startedAt = performance.now()
    const { index, term, membership } = meta
    const createdAt = Date.now()
    const stamp = Math.min(Math.max(createdAt, this.#nextStamp), Number.MAX_SAFE_INTEGER)
    this.#nextStamp = stamp + 1
    const id = createSnapshotId({ index, term, stamp })
    const members = membership && { membership: new Uint8Array(membership) }
    const stage = () => this.#backend.stage({ id, index, term, createdAt, ...members })
    try {
      const writing = { context: this.#context, id, operation, stage, hidden: this.#hidden }
      return this.#track(new SnapshotWriter(writing))
    } catch (error) {
      const failure = this.#context.asWriteFailure(`${operation} a snapshot`, error)
      this.#context.reportFailure({ operation, snapshot: undefined, startedAt }, failure)
      throw failure
    }
  }

  /** The snapshots that seem usable, newest first: by index, then term, then when they were begun. Their data are not read. */
  list(): readonly SnapshotInfo[] {
    return this.#inspectAll().flatMap((found) => ('error' in found ? [] : [found]))
  }

  /** The snapshots that cannot be used, as far as that is to be seen without reading their data, newest first. */
  unusable(): readonly UnusableSnapshot[] {
    return this.#inspectAll().flatMap((found) => ('error' in found ? [found] : []))
  }

  /**
   * Opens the data of snapshot `id` for reading. Removing the snapshot later does not disturb it.
   * @throws {SnapshotError} `notFound`; `incomplete` or `corrupt`, where that is to be seen already
   * @throws {FormatVersionError} a later version of Holdfast wrote it
   */
  open(id: string, { signal }: ReadSnapshotOptions = {}): SnapshotReader {
    this.#assertOpen('open a snapshot')
    signal?.throwIfAborted()
    const context = this.#context
    const startedAt = performance.now()
    try {
      const info = this.#inspectToRead(id)
      const onRead = (isRight: boolean): void => {
        if (isRight) this.#damaged.delete(id)
        else this.#damaged.add(id)
      }
      return this.#track(createReader({ context, info, data: this.#backend.openData(id), signal, onRead }))
    } catch (error) {
      if (saysUnusable(error)) {
        this.#damaged.add(id)
        context.reportFailure({ operation: 'open', snapshot: id, startedAt }, error)
      }
      throw error
    }
  }

  /**
   * Opens the data of snapshot `id` for reading pieces of it in any order. Close it when done. Removing the snapshot later does
   * not disturb it, and neither does closing the store.
   * @throws {SnapshotError} `notFound`; `incomplete` or `corrupt`, where that is to be seen already
   * @throws {FormatVersionError} a later version of Holdfast wrote it
   */
  openFile(id: string): SnapshotFile {
    this.#assertOpen('open a snapshot')
    const info = this.#inspectToRead(id)
    return new SnapshotFile(info, this.#backend.openData(id), () => this.#damaged.add(id))
  }

  /**
   * Reads snapshot `id` to its end. Returns what is known of it if it is what was written.
   * @throws {SnapshotError} it is not there, or not what was written
   * @throws {FormatVersionError} a later version of Holdfast wrote it
   */
  async verify(id: string, options: ReadSnapshotOptions = {}): Promise<SnapshotInfo> {
    const reader = this.open(id, options)
    for await (const _chunk of reader);
    return reader.info
  }

  /**
   * Verifies snapshots, newest first, until one is what was written. It reads that one, and those before it, to the end. In
   * `RaftStorage`, those that its log cannot begin with are passed over. What says nothing of a snapshot, as too many open files do, is thrown and does not make it unusable.
   */
  async latestUsable(options: ReadSnapshotOptions = {}): Promise<LatestSnapshot> {
    this.#assertOpen('look for a usable snapshot')
    const unusable: UnusableSnapshot[] = []
    for (const id of this.#ids()) {
      try {
        if (this.#isFitting(this.#backend.inspect(id, 'open')))
          return { info: await this.verify(id, options), unusable }
      } catch (error) {
        if (saysUnusable(error)) unusable.push({ id, error })
        else if (!(error instanceof SnapshotError && error.kind === 'notFound')) throw error
      }
    }
    return { info: undefined, unusable }
  }

  /**
   * Keeps the newest `count` snapshots and removes all that are older. One that is known to be unusable, because its metadata
   * are or because somebody has read it, or that the log cannot begin with yet, does not count: it must not push out the last good one.
   * They are gone at once, and durably when it resolves; streams that read are not disturbed.
   * @param count  1 or more
   * @returns how many were removed
   * @throws {WriteFailedError} the disk refused; some may be gone
   */
  async retain(count: number): Promise<number> {
    checkIndex('count', count)
    if (count === 0) {
      throw new InvalidArgumentError(
        'count',
        'Cannot retain 0 snapshots: a node without one cannot go back to anything; keep at least 1, or remove them by id',
      )
    }
    let kept = 0
    const older = this.#inspectAll().filter((found) => {
      if (kept === count) return true
      if (!('error' in found) && !this.#damaged.has(found.id) && this.#isFitting(found)) kept += 1
      return false
    })
    await this.#remove(older.map(({ id }) => id))
    return older.length
  }

  /**
   * Removes snapshot `id`, usable or not: at once, and durably when it resolves. A stream that reads it is not disturbed. A log that was
   * purged behind it can only be recovered with it, or with a newer one.
   * @throws {SnapshotError} `notFound`
   * @throws {WriteFailedError} the disk refused
   */
  async remove(id: string): Promise<void> {
    this.#assertOpen('remove a snapshot')
    await this.#remove([id])
  }

  /** Closes the store: what is being written is aborted, what is being read fails. Twice is fine. */
  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    for (const stream of this.#streams) {
      // An error that nobody listens to would end the process: whoever left the stream alone does not wait for it.
      const isWatched = stream.listenerCount('error') > 0
      stream.destroy(isWatched ? snapshotsClosed(this.#context.name, 'go on') : undefined)
    }
  }

  [Symbol.dispose](): void {
    this.close()
  }

  #assertOpen(operation: string): void {
    if (this.#isClosed) throw snapshotsClosed(this.#context.name, operation)
  }

  #track<T extends SnapshotWriter | SnapshotReader>(stream: T): T {
    this.#streams.add(stream)
    stream.once('close', () => this.#streams.delete(stream))
    return stream
  }

  /** Newest first. */
  #ids(): string[] {
    return this.#backend.ids().filter((id) => !this.#hidden.has(id))
  }

  #inspectAll(): (SnapshotInfo | UnusableSnapshot)[] {
    this.#assertOpen('list')
    return this.#ids().flatMap((id): (SnapshotInfo | UnusableSnapshot)[] => {
      try {
        return [this.#backend.inspect(id, 'list')]
      } catch (error) {
        // A tool looks while the owner may remove it.
        if (!this.#backend.ids().includes(id)) return []
        if (!saysUnusable(error)) throw error
        return [{ id, error }]
      }
    })
  }

  #inspectToRead(id: string): SnapshotInfo {
    if (this.#hidden.has(id)) throw snapshotNotFound(id, 'open')
    const info = this.#backend.inspect(id, 'open')
    this.#context.damageIfAsked('snapshot.open', id)
    return info
  }

  async #remove(ids: readonly string[]): Promise<void> {
    const operation = 'remove'
    const startedAt = performance.now()
    const sizes = ids.map((id) => this.#sizeOf(id))
    try {
      await this.#backend.remove(ids, () => this.#context.failIfAsked('snapshot.remove', 'remove a snapshot'))
    } catch (error) {
      const failure = this.#context.asWriteFailure('remove a snapshot', error)
      this.#context.reportFailure({ operation, snapshot: ids[0], startedAt }, failure)
      throw failure
    }
    ids.forEach((snapshot, at) => {
      this.#context.reportDone({ operation, snapshot, startedAt }, sizes[at] ?? 0)
    })
  }

  /** Throws when there is no such snapshot; of one that is unusable it is not known. */
  #sizeOf(id: string): number {
    if (this.#hidden.has(id)) throw snapshotNotFound(id, 'remove')
    try {
      return this.#backend.inspect(id, 'remove').bytes
    } catch (error) {
      if (!saysUnusable(error)) throw error
      return 0
    }
  }
}

/** Shorthand for tests: the real snapshot store, in `/snapshots` on a {@link SimulatedDisk}. */
export class MemorySnapshotStore extends SnapshotStore {
  readonly #disk: SimulatedDisk
  readonly #options: SnapshotStoreOptions

  constructor(
    options: Omit<SnapshotStoreOptions, 'fileSystem'> = {},
    disk: SimulatedDisk = new SimulatedDisk(),
  ) {
    super((name) => new DirectoryBackend(new Path('/snapshots', disk), name).prepare(), options)
    this.#disk = disk
    this.#options = options
  }

  /** Simulates a power failure, closes this store, and returns the recovered one. */
  crash(): MemorySnapshotStore {
    const disk = this.#disk.crash()
    this.close()
    return new MemorySnapshotStore(this.#options, disk)
  }
}
