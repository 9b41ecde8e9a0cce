/**
 * Snapshots are immutable and published atomically: each is written to a staging directory, flushed, and then
 * renamed.
 *
 * The store takes no lock. Only one store may write to a directory at a time, which the lock on the node's
 * log normally ensures. Durability relies on the guarantees of `src/base/files`. Reads are verified by
 * {@link SnapshotReader}.
 */

import type { FailpointRegistry } from '../../../failpoints/index.ts'
import { type FileSystemOptions, Path } from '../../base/files/index.ts'
import {
  type ByteSource,
  ClosedError,
  checkDirectory,
  checkIndex,
  checkObject,
  checkOptions,
  checkStoreOptions,
  InvalidArgumentError,
  invalidArgument,
  type LogId,
  markReported,
  ReadFailedError,
  reportOpenFailure,
  SourceReader,
  type StoreObserver,
} from '../../base/index.ts'
import { SimulatedDisk } from '../../disk/index.ts'
import { type DirectoryAccess, DirectoryBackend } from './directory-backend.ts'
import { type Instruments, SnapshotContext } from './snapshot-context.ts'
import {
  foreignSnapshotError,
  isNotFound,
  isUnusableSnapshotError,
  mayBeIntact,
  snapshotNotFound,
  snapshotsClosed,
  toReadFailure,
} from './snapshot-errors.ts'
import { createSnapshotId, parseSnapshotId } from './snapshot-id.ts'
import {
  checkSha256,
  copyMeta,
  type SnapshotInfo,
  type SnapshotMeta,
  type UnusableSnapshot,
} from './snapshot-info.ts'
import { maxLogIdBytes } from './snapshot-metadata.ts'
import { createReader, type SnapshotReader } from './snapshot-reader.ts'
import { SnapshotWriter } from './snapshot-writer.ts'

/**
 * Options of {@link SnapshotStore}. Once the store is part of Raft or Paxos storage, it takes the `name`, `observer`
 * and `failpoints` from there, unless they are given here.
 */
export interface SnapshotStoreOptions extends FileSystemOptions {
  /** The name in errors, events and metrics. Default: that of the log, or else the absolute directory. */
  readonly name?: string | undefined
  readonly observer?: StoreObserver | undefined
  readonly failpoints?: FailpointRegistry | undefined
}

/** Options of {@link SnapshotStore.write}. */
export interface WriteSnapshotOptions {
  /**
   * The SHA-256 that the data must have, as 64 lowercase hexadecimal digits. Pass it for all data from a
   * peer, because the connection of a peer that dies can end like a complete transfer. Default: the `sha256`
   * of `meta`, if it has one.
   */
  readonly sha256?: string | undefined
  /**
   * Cancels the call until the snapshot is published. The call then rejects with its reason. Default: none.
   */
  readonly signal?: AbortSignal | undefined
}

export interface SnapshotWriterOptions {
  /** The operation named in errors: `create` (default) for local state, `install` for a leader's. */
  readonly operation?: 'create' | 'install' | undefined
  /** See {@link WriteSnapshotOptions.sha256}. */
  readonly sha256?: string | undefined
}

/** Options for reading a snapshot. */
export interface ReadSnapshotOptions {
  /** Signal that cancels the read with an `AbortError`. Default: none. */
  readonly signal?: AbortSignal | undefined
}

/** Result of `SnapshotStore.latestUsable`. */
export interface LatestSnapshot {
  /** Newest snapshot that passed full verification, or `undefined` if there is none. */
  readonly info: SnapshotInfo | undefined
  /** Newer snapshots that failed verification, newest first. */
  readonly unusable: readonly UnusableSnapshot[]
}

/** Interface for the log to which a store's snapshots belong. See {@link SnapshotStore.attachLog}. */
export interface SnapshotLog {
  /** Returns whether the node could recover from `snapshot` together with the current log. */
  isCompatible(snapshot: SnapshotInfo): boolean
  /** Returns whether the log has purged entries that only a snapshot covers. */
  needsSnapshot(): boolean
  /** Returns the index of the last purged entry. A snapshot below it can never be used again. */
  purgedIndex(): number
  /**
   * Throws to refuse a snapshot before it is published. `head` is the first 64 bytes of its data, or all of
   * them.
   */
  checkData?(info: SnapshotInfo, head: Uint8Array): void
  /** Makes the state that the other methods report durable. */
  flush(): Promise<void>
}

/** Identifies the log of a store, and supplies the defaults for its options. */
interface SnapshotOwner extends Instruments {
  readonly id: string
  readonly name: string
  /** Throws `ClosedError` once the log is closed. */
  readonly nextIndex: number
}

const optionNames = ['name', 'observer', 'failpoints', 'fileSystem']

const noLog: SnapshotLog = {
  isCompatible: () => true,
  needsSnapshot: () => false,
  purgedIndex: () => 0,
  flush: () => Promise.resolve(),
}

/**
 * The snapshots of one node. Arguments are copied, and results belong to the caller. Any method may throw:
 * - `InvalidArgumentError` if an argument is mistyped or has an unknown field.
 * - `ReadFailedError` if a read fails for a reason other than corruption.
 * - `SnapshotError` of kind `closed` after `close()`.
 * - `ReplicaMismatchError` if the store is part of Raft or Paxos storage, and finds a snapshot of another log.
 *
 * Every snapshot that the store lists or reads is durable. One that was there before the open may be an unflushed
 * copy, so the first such call flushes it, and may throw `WriteFailedError`. If that is in doubt, reopen the store.
 */
export class SnapshotStore {
  readonly #backend: DirectoryBackend
  readonly #context: SnapshotContext
  readonly #isView: boolean
  #owner: SnapshotOwner | undefined
  /** Open writers and readers. */
  readonly #streams = new Set<SnapshotWriter | SnapshotReader>()
  readonly #sources = new Set<SourceReader>()
  /** IDs of snapshots that are being removed, or whose publication is not known to be durable. */
  readonly #hiddenIds = new Set<string>()
  /** The snapshots that a read found to be unusable, by their IDs, with the error of that read. */
  readonly #damage = new Map<string, UnusableSnapshot['error']>()
  /** Minimum timestamp of the next ID, so that timestamps increase even if the clock moves backward. */
  #nextTimestamp: number
  #log = noLog
  #isClosed = false

  /** Use {@link SnapshotStore.open} or {@link MemorySnapshotStore}. */
  protected constructor(directory: never, mode: never, options: never)
  /** @internal */
  protected constructor(directory: Path, mode: DirectoryAccess, options: Instruments, defaultName?: string)
  protected constructor(
    directory: Path,
    mode: DirectoryAccess,
    options: Instruments,
    defaultName = directory.absolute,
  ) {
    this.#context = new SnapshotContext(options, defaultName)
    this.#isView = mode === 'view'
    try {
      this.#backend = new DirectoryBackend(directory, this.#context, mode)
      this.#nextTimestamp = this.#backend.lastTimestamp + 1
    } catch (error) {
      throw this.#context.asWriteFailure('open snapshots', error)
    }
  }

  /**
   * Opens the store, creating `directory` if needed, and cleans up writes and removals interrupted by a
   * crash. Unrelated files are left untouched. After a clean stop, it flushes nothing.
   *
   * @throws {WriteFailedError} If the directory cannot be created, flushed or cleaned up.
   * @throws {FeatureDisabledError} If its file system cannot flush a directory.
   * @throws {InvalidArgumentError} If `directory` is a file, or an option is invalid or unknown.
   */
  static open(directory: string, options: SnapshotStoreOptions = {}): SnapshotStore {
    return SnapshotStore.#at(directory, 'create', options)
  }

  /**
   * Opens the snapshots of a log that is opened together with them.
   *
   * A single node is made durable at once, like its log. A group is one of many, so it flushes only what it uses, and
   * has no directory until its first snapshot.
   *
   * @param home The directory of the node or group.
   * @internal
   */
  static openIn(home: Path, owner: 'node' | 'group', name: string): SnapshotStore {
    const store = new SnapshotStore(home.join('snapshots'), owner === 'node' ? 'create' : 'create later', {
      name,
    })
    if (owner === 'node') store.list()
    return store
  }

  /**
   * Opens `directory` for inspection without creating, deleting or flushing anything. Safe while another
   * process owns the store. `write`, `retain` and `remove` of the result throw `InvalidArgumentError`.
   */
  static view(directory: string, options: SnapshotStoreOptions = {}): SnapshotStore {
    return SnapshotStore.#at(directory, 'view', options)
  }

  static #at(directory: string, mode: DirectoryAccess, options: SnapshotStoreOptions): SnapshotStore {
    checkDirectory(directory)
    checkStoreOptions(options, optionNames)
    return new SnapshotStore(new Path(directory, options.fileSystem), mode, options)
  }

  /**
   * Binds the store to a log. New snapshots record its ID, and those that record another are refused.
   *
   * From now on, {@link latestUsable} and {@link retain} consider only snapshots that are compatible with `log`. A
   * leader's snapshot may be published before the log can accept it, and must not displace an older snapshot
   * until then.
   *
   * @throws {ReplicaMismatchError} If the store or one of its snapshots belongs to another log. Nothing changes.
   * @internal
   */
  attachLog(owner: SnapshotOwner, log: SnapshotLog): void {
    const { id, name, observer } = owner
    if (typeof id !== 'string' || id === '' || Buffer.byteLength(id) > maxLogIdBytes)
      throw invalidArgument('log.id', `a string of 1 to ${maxLogIdBytes} bytes`, id)
    try {
      const otherId = [this.#context.logId ?? id, ...this.logIds()].find((found) => found !== id)
      if (otherId !== undefined)
        throw foreignSnapshotError(owner, `the snapshot store in ${this.#backend.directory}`, otherId)
    } catch (error) {
      // The node cannot start, although its log has opened.
      reportOpenFailure(observer, { log: name, store: 'log' }, error)
      if (observer !== undefined) markReported(observer, error)
      throw error
    }
    this.#context.attachLog(owner)
    this.#owner = owner
    this.#log = log
  }

  /**
   * Returns the distinct IDs of the logs that the snapshots have recorded.
   * @internal
   */
  logIds(): string[] {
    const found = this.#readEach((id) => this.#backend.readMetadata(id, 'list'))
    return [...new Set(found.flatMap((metadata) => ('error' in metadata ? [] : (metadata.logId ?? []))))]
  }

  /**
   * Writes a snapshot and publishes it. It is durable and listed when the promise resolves, and a crash
   * before that leaves either all of it or nothing. A call that fails publishes nothing, unless `close()`
   * interrupts its last flush: the complete snapshot can then appear at the next open. Several calls may run
   * at once.
   *
   * It changes no log and deletes no snapshot. Use `compact` or `installSnapshot` of Raft or Paxos storage,
   * except to replace a corrupt snapshot with a peer's copy.
   *
   * @param data The call closes it. A stream or an iterator is read after the call has returned. Each chunk is
   *   copied before the next is read.
   * @throws {SnapshotError} With kind `corrupt` if the data does not have the expected SHA-256.
   * @throws {InvalidArgumentError} If an earlier call has taken `data`. Without a `sha256`, also if it has
   *   no chunk, or has lost chunks to another reader.
   * @throws {WriteFailedError} If a write or a flush fails. Unless it is in doubt, the store remains usable.
   * @throws Any error of `data`, such as that of a broken connection.
   */
  write(meta: SnapshotMeta, data: ByteSource, options: WriteSnapshotOptions = {}): Promise<SnapshotInfo> {
    return this.withSource(data, options, (source) => {
      this.checkWrite(() => checkOptions(options, ['sha256', 'signal']))
      return this.writeFrom(source, meta, { sha256: options.sha256 })
    })
  }

  /**
   * Opens `data` for `use`, and closes it afterwards. `options.signal` and {@link close} release it early.
   * @internal
   */
  async withSource<T>(
    data: ByteSource,
    options: Pick<WriteSnapshotOptions, 'signal'>,
    use: (source: SourceReader) => Promise<T>,
  ): Promise<T> {
    const source = this.checkWrite(() => new SourceReader(data))
    let signal: AbortSignal | undefined
    const cancel = () => source.release(signal?.reason)
    try {
      this.#assertWritable('write a snapshot')
      signal = this.checkWrite(() => signalOf(options))
      signal?.throwIfAborted()
      signal?.addEventListener('abort', cancel)
      this.#sources.add(source)
      return await use(source)
    } catch (error) {
      // A failed listing of the snapshots is normally only thrown. Here it keeps a snapshot from being
      // written, so report it too.
      if (error instanceof ReadFailedError) this.reportFailure(error)
      // A stream wraps the reason for which it was ended.
      const { aborted, reason } = source.signal
      throw aborted && Object(error).cause === reason ? reason : error
    } finally {
      signal?.removeEventListener('abort', cancel)
      this.#sources.delete(source)
      source.release()
    }
  }

  /**
   * Like {@link write}, within {@link withSource}.
   * @internal
   */
  writeFrom(source: SourceReader, meta: SnapshotMeta, options: SnapshotWriterOptions): Promise<SnapshotInfo> {
    source.signal.throwIfAborted()
    return this.createWriter(meta, options).consume(source)
  }

  /**
   * Runs the checks that precede a write, and reports their refusal to the observer.
   * @internal
   */
  checkWrite<T>(check: () => T): T {
    return this.#context.checkWrite(check)
  }

  /**
   * Tells the observer of a failure. An error that was reported as another operation is ignored.
   * @internal
   */
  reportFailure(error: unknown, operation: 'snapshot' | 'read' | 'clean_up' = 'snapshot'): void {
    this.#context.reportFailure(error, operation)
  }

  /**
   * @throws {WriteFailedError} If the staging files cannot be created.
   * @internal
   */
  createWriter(meta: SnapshotMeta, options: SnapshotWriterOptions = {}): SnapshotWriter {
    this.#assertWritable('write a snapshot')
    const { index, term, membership, control, sha256 } = this.checkWrite(() => {
      const copy = copyMeta(meta)
      const { sha256 = copy.sha256 } = options
      if (sha256 !== undefined) checkSha256('sha256', sha256)
      if (sha256 !== (copy.sha256 ?? sha256))
        throw invalidArgument('sha256', 'the same as `meta.sha256`', sha256)
      return { ...copy, sha256 }
    })
    const { operation = 'create' } = options
    const createdAt = Date.now()
    const timestamp = Math.min(Math.max(createdAt, this.#nextTimestamp), Number.MAX_SAFE_INTEGER)
    this.#nextTimestamp = timestamp + 1
    const id = createSnapshotId({ index, term, timestamp })
    const members = membership && { membership }
    const record = control?.length ? { control } : {}
    const stage = () => this.#backend.stage({ id, index, term, createdAt, ...members, ...record })
    const flushParents = () => this.#backend.lazyFlush?.flushParents()
    try {
      const deps = {
        context: this.#context,
        id,
        operation,
        sha256,
        stage,
        flushParents,
        checkData: (info: SnapshotInfo, head: Uint8Array) => this.#log.checkData?.(info, head),
        assertOpen: () => this.#assertWritable('finish a snapshot'),
        hiddenIds: this.#hiddenIds,
      }
      return this.#track(new SnapshotWriter(deps))
    } catch (error) {
      const failure = this.#context.asWriteFailure(`${operation} a snapshot`, error)
      this.#context.reportFailure(failure)
      throw failure
    }
  }

  /**
   * Lists the snapshots with valid metadata and file sizes, without reading their data. The order is newest
   * first: by index, then term, then creation time.
   *
   * The first call blocks until the snapshots that were there before the open are durable. To start many groups,
   * prefer {@link latestUsable}, which flushes one snapshot, off the event loop.
   */
  list(): readonly SnapshotInfo[] {
    const snapshots = this.listWithoutFlush()
    for (const { id } of snapshots) this.flushSync(id)
    return snapshots
  }

  /**
   * Makes a snapshot from {@link listWithoutFlush} durable.
   * @internal
   */
  flushSync(id: string): void {
    this.#context.checkWrite(() => this.#backend.lazyFlush?.flushSnapshotSync(id))
  }

  /**
   * Like {@link list}, but the caller must read a snapshot or call {@link flushSync} before it relies on it.
   * @internal
   */
  listWithoutFlush(): readonly SnapshotInfo[] {
    return this.inspectAll().flatMap((found) => ('error' in found ? [] : [found]))
  }

  /** Like {@link list}, without the snapshots known to be corrupt or incompatible with the attached log. */
  usable(): readonly SnapshotInfo[] {
    return this.list().filter((snapshot) => this.#isUsable(snapshot))
  }

  /** Lists the snapshots whose metadata or files are invalid, newest first, without reading their data. */
  unusable(): readonly UnusableSnapshot[] {
    return this.inspectAll().flatMap((found) => ('error' in found ? [found] : []))
  }

  /** Returns whether a read has found snapshot `id` to be corrupt since the store was opened. */
  isKnownCorrupt(id: string): boolean {
    checkId(id)
    return this.#damage.has(id)
  }

  /**
   * Returns the newest snapshot that `isWanted` accepts and that is not known to be corrupt. It reads no data.
   *
   * @param neededIndex The index that the caller needs a snapshot to reach.
   * @throws {ReadFailedError} If the disk has failed to read a snapshot that would reach `neededIndex`, and no
   *   other one does.
   * @internal
   */
  findCovering(neededIndex: number, isWanted: (snapshot: LogId) => boolean): SnapshotInfo | undefined {
    let failure: ReadFailedError | undefined
    for (const found of this.inspectAll()) {
      const damage = 'error' in found ? found.error : this.#damage.get(found.id)
      if (!('error' in found) && damage === undefined && isWanted(found)) {
        if (found.index >= neededIndex || failure === undefined) return found
      } else if ((parseSnapshotId(found.id)?.index ?? 0) >= neededIndex)
        failure ??= toReadFailure(this.#context.name, damage)
    }
    if (failure !== undefined) throw failure
    return undefined
  }

  /**
   * Opens snapshot `id` as a verifying stream, which stays readable if the snapshot is removed.
   *
   * @throws {SnapshotError} With kind `notFound`, `incomplete` or `corrupt`. A data checksum mismatch is
   *   reported later, by the stream.
   * @throws {FormatVersionError} If it was written by a newer version of Holdfast.
   */
  open(id: string, options: ReadSnapshotOptions = {}): SnapshotReader {
    this.#assertOpen('open a snapshot')
    const signal = readSignalOf(options)
    signal?.throwIfAborted()
    const context = this.#context
    return this.#notingDamage(id, () => {
      const info = this.#inspectToRead(id)
      const onVerified = (damage?: UnusableSnapshot['error']): void => {
        if (damage === undefined) this.#damage.delete(id)
        else this.#damage.set(id, damage)
      }
      const flush = () => this.#backend.lazyFlush?.flushSnapshot(id)
      return this.#track(
        createReader({ context, info, data: this.#backend.openData(id), flush, signal, onVerified }),
      )
    })
  }

  #notingDamage<T>(id: string, read: () => T): T {
    try {
      return read()
    } catch (error) {
      if (isUnusableSnapshotError(error)) {
        this.#damage.set(id, error)
        this.#context.reportFailure(error)
      }
      throw error
    }
  }

  /**
   * Reads snapshot `id` in full, verifies its checksum, and returns its metadata.
   *
   * @throws {SnapshotError} If the snapshot is missing, incomplete or corrupt.
   * @throws {FormatVersionError} If it was written by a newer version of Holdfast.
   */
  async verify(id: string, options: ReadSnapshotOptions = {}): Promise<SnapshotInfo> {
    const reader = this.open(id, options)
    for await (const _chunk of reader);
    return reader.info
  }

  /**
   * Verifies snapshots from newest to oldest and returns the first intact one. Skips snapshots that are
   * incompatible with the attached log.
   *
   * @throws {ReadFailedError} If an error such as EMFILE does not indicate a bad snapshot.
   */
  async latestUsable(options: ReadSnapshotOptions = {}): Promise<LatestSnapshot> {
    return await this.latestIntact((snapshot) => this.#log.isCompatible(snapshot), readSignalOf(options))
  }

  /**
   * Like {@link latestUsable}, among the snapshots that `isWanted` accepts.
   * @internal
   */
  async latestIntact(
    isWanted: (snapshot: SnapshotInfo) => boolean,
    signal: AbortSignal | undefined,
  ): Promise<LatestSnapshot> {
    this.#assertOpen('look for a usable snapshot')
    const unusable: UnusableSnapshot[] = []
    for (const id of this.#ids()) {
      try {
        if (isWanted(this.#notingDamage(id, () => this.#backend.inspect(id, 'open'))))
          return { info: await this.verify(id, { signal }), unusable }
      } catch (error) {
        if (isUnusableSnapshotError(error)) unusable.push({ id, error })
        else if (!isNotFound(error)) throw error
      }
    }
    return { info: undefined, unusable }
  }

  /**
   * Keeps the newest `count` usable snapshots and removes all older ones, after verifying the newest.
   * Snapshots that are corrupt or incompatible with the attached log are not counted. They are removed once a
   * newer snapshot is usable or the log is purged past them. Nothing is removed while the log depends on a
   * snapshot and none is usable.
   *
   * Removal proceeds from the oldest and is durable when the promise resolves. Open readers are unaffected.
   *
   * @param count At least 1.
   * @returns The number of snapshots removed.
   * @throws {WriteFailedError} If removal fails. Some snapshots may already have been removed.
   */
  async retain(count: number): Promise<number> {
    this.#assertWritable('remove a snapshot')
    this.#context.checkWrite(() => {
      checkIndex('count', count)
      if (count > 0) return
      throw new InvalidArgumentError(
        'count',
        'Cannot retain 0 snapshots: count must be at least 1 so that the node can recover. Use remove() to delete the last snapshot',
      )
    })
    // Plan again after each verification, because the log and the snapshots may have changed meanwhile.
    for (let verified: string | undefined; ;) {
      const { obsolete, survivor } = this.#planRetention(count)
      if (obsolete.length === 0 || (survivor === undefined && this.#log.needsSnapshot())) return 0
      if (survivor === undefined || survivor === verified) {
        await this.#remove(obsolete)
        return obsolete.length
      }
      verified = await this.#tryToVerify(survivor)
    }
  }

  /**
   * Removes snapshot `id`, even if it is unusable. If the attached log depends on a snapshot, another one is
   * verified first. Removal is durable when the promise resolves. Open readers are unaffected.
   *
   * @throws {InvalidArgumentError} If it is the last usable snapshot and the attached log depends on it.
   * @throws {SnapshotError} With kind `notFound` if the snapshot does not exist.
   * @throws {WriteFailedError} If removal fails.
   */
  async remove(id: string): Promise<void> {
    this.#assertWritable('remove a snapshot')
    checkId(id)
    for (let verified: string | undefined; this.#log.needsSnapshot();) {
      const found = this.inspectAll().find((snapshot) => snapshot.id === id)
      if (found === undefined || !('error' in found ? mayBeIntact(found.error) : this.#isUsable(found))) break
      const survivor = this.usable().find((snapshot) => snapshot.id !== id)?.id
      if (survivor === undefined)
        throw new InvalidArgumentError(
          'id',
          `Cannot remove snapshot ${id}: no other usable snapshot covers the purged entries. Create a newer one first`,
        )
      if (survivor === verified) break
      verified = await this.#tryToVerify(survivor)
    }
    await this.#remove([id])
  }

  /**
   * Removes all snapshots except `survivor`, which the caller has verified. If the log depends on a snapshot
   * and there is no such survivor, it removes only those that the log is purged past, because any other may
   * become readable again.
   * @internal
   */
  async removeAllExcept(survivor: SnapshotInfo | undefined): Promise<void> {
    this.#assertWritable('remove a snapshot')
    const ids = this.#ids().reverse()
    const isCovered =
      (survivor && ids.includes(survivor.id) && this.#isUsable(survivor)) || !this.#log.needsSnapshot()
    const obsolete = ids.filter((id) => (isCovered ? id !== survivor?.id : this.#isPurged(id)))
    this.#removeLeftovers()
    if (obsolete.length > 0) await this.#remove(obsolete)
  }

  /** Files that an error has left behind would take the room of the next snapshot. */
  #removeLeftovers(): void {
    const writing = [...this.#streams].flatMap((stream) =>
      stream instanceof SnapshotWriter ? stream.id : [],
    )
    try {
      this.#backend.removeLeftovers(writing)
    } catch (error) {
      const failure = this.#context.asWriteFailure('remove a snapshot', error)
      this.#context.reportFailure(failure)
      throw failure
    }
  }

  /** Closes the store. Writes in progress fail and close their sources, and open readers fail. Idempotent. */
  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    for (const stream of this.#streams) {
      // Emit an error only if the stream has a listener, because an unhandled error would crash the process.
      const hasListener = stream.listenerCount('error') > 0
      stream.destroy(hasListener ? snapshotsClosed(this.#context.name, 'continue streaming') : undefined)
    }
    for (const source of this.#sources)
      source.release(snapshotsClosed(this.#context.name, 'write a snapshot'))
    this.#context.isClosed = true
  }

  /** Releases the resource at the end of a `using` block. */
  [Symbol.dispose](): void {
    this.close()
  }

  #assertOpen(operation: string): void {
    if (this.#isClosed) throw snapshotsClosed(this.#context.name, operation)
  }

  #assertWritable(operation: string): void {
    // The log's lock protects the snapshots too. The log can end without its storage, as with its environment.
    try {
      void this.#owner?.nextIndex
    } catch (error) {
      if (error instanceof ClosedError) this.close()
    }
    this.#assertOpen(operation)
    // A view has neither the owner's lock nor its log, so it cannot know which snapshots are needed.
    if (!this.#isView) return
    const message = `Cannot ${operation}: "${this.#context.name}" is a read-only view. Use the store of its owner`
    throw new InvalidArgumentError('operation', message)
  }

  #isUsable(snapshot: SnapshotInfo): boolean {
    return !this.#damage.has(snapshot.id) && this.#log.isCompatible(snapshot)
  }

  #isPurged(id: string): boolean {
    return (parseSnapshotId(id)?.index ?? 0) < this.#log.purgedIndex()
  }

  #track<T extends SnapshotWriter | SnapshotReader>(stream: T): T {
    this.#streams.add(stream)
    stream.once('close', () => this.#streams.delete(stream))
    return stream
  }

  /** Returns the visible snapshot IDs, newest first. */
  #ids(): string[] {
    return this.#backend.ids().filter((id) => !this.#hiddenIds.has(id))
  }

  /**
   * Returns the results of {@link listWithoutFlush} and {@link unusable} from one reading of the disk.
   * @internal
   */
  inspectAll(): (SnapshotInfo | UnusableSnapshot)[] {
    return this.#readEach((id) => this.#backend.inspect(id, 'list'))
  }

  #readEach<T>(read: (id: string) => T): (T | UnusableSnapshot)[] {
    this.#assertOpen('list snapshots')
    return this.#ids().flatMap((id): (T | UnusableSnapshot)[] => {
      try {
        return [read(id)]
      } catch (error) {
        // When opened with `view()`, the owning process may have removed the snapshot concurrently.
        if (!this.#backend.ids().includes(id)) return []
        if (!isUnusableSnapshotError(error)) throw error
        return [{ id, error }]
      }
    })
  }

  #inspectToRead(id: string): SnapshotInfo {
    checkId(id)
    if (this.#hiddenIds.has(id)) throw snapshotNotFound(id, 'open')
    const info = this.#backend.inspect(id, 'open')
    this.#context.hitReadFailpoint('snapshot.open', id)
    return info
  }

  /** Returns the snapshots to remove, oldest first, and the newest usable one. */
  #planRetention(count: number): { obsolete: string[]; survivor: string | undefined } {
    const kept: string[] = []
    const obsolete: string[] = []
    for (const found of this.inspectAll()) {
      if (this.#isPurged(found.id) || kept.length === count) obsolete.unshift(found.id)
      else if (!('error' in found) && this.#isUsable(found)) kept.push(found.id)
      // Remove an unusable snapshot only if a newer one is kept. The newest may be a leader's snapshot, which
      // is incompatible only until its term is saved.
      else if (kept.length > 0 && !('error' in found && mayBeIntact(found.error))) obsolete.unshift(found.id)
    }
    return { obsolete, survivor: kept[0] }
  }

  /** Returns `id` if the snapshot is intact. Otherwise it no longer counts as usable. */
  async #tryToVerify(id: string): Promise<string | undefined> {
    try {
      return (await this.verify(id)).id
    } catch (error) {
      if (isUnusableSnapshotError(error) || isNotFound(error)) return undefined
      throw error
    }
  }

  /** Call it in the same tick as the decision to remove `ids`. */
  async #remove(ids: readonly string[]): Promise<void> {
    for (const id of ids) this.#assertExists(id)
    // Hide them at once, so that neither a purge nor an overlapping removal relies on them.
    for (const id of ids) this.#hiddenIds.add(id)
    try {
      // The decision rests on the visible log. A crash could revert it to a state that needs these snapshots.
      await this.#log.flush()
      await this.#backend.remove(ids, () => this.#assertWritable('remove a snapshot'))
    } catch (error) {
      const failure = this.#context.asWriteFailure('remove a snapshot', error)
      this.#context.reportFailure(failure)
      throw failure
    } finally {
      for (const id of ids) this.#hiddenIds.delete(id)
    }
  }

  /** Throws if the snapshot does not exist. It may be unusable. */
  #assertExists(id: string): void {
    if (this.#hiddenIds.has(id)) throw snapshotNotFound(id, 'remove')
    try {
      this.#backend.inspect(id, 'remove')
    } catch (error) {
      if (!isUnusableSnapshotError(error)) throw error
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
    checkStoreOptions(options, ['name', 'observer', 'failpoints'])
    super(new Path('/snapshots', disk), 'create', options, 'log')
    this.#disk = disk
    this.#options = { ...options }
  }

  /** Simulates a power failure, closes this store, and returns the recovered one. */
  crash(): MemorySnapshotStore {
    const disk = this.#disk.crash()
    this.close()
    return new MemorySnapshotStore(this.#options, disk)
  }
}

/** For the cluster, whose transfers can resume from another sender, and so have no single source. */
export function createSnapshotWriter(
  store: SnapshotStore,
  meta: SnapshotMeta,
  options?: SnapshotWriterOptions,
): SnapshotWriter {
  return store.createWriter(meta, options)
}

/** Validates `options`, and returns its signal. */
export function readSignalOf(options: ReadSnapshotOptions): AbortSignal | undefined {
  checkOptions(options, ['signal'])
  return signalOf(options)
}

function signalOf(options: ReadSnapshotOptions): AbortSignal | undefined {
  checkObject('options', options, 'an object')
  const { signal } = options
  if (signal === undefined || signal instanceof AbortSignal) return signal
  throw invalidArgument('signal', 'an `AbortSignal`', signal)
}

function checkId(id: unknown): void {
  if (typeof id !== 'string') throw invalidArgument('id', 'the `id` of a snapshot', id)
}
