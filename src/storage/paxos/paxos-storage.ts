/**
 * Implements the OmniPaxos storage interface on a {@link LogStore}. Indexes are absolute, as in OmniPaxos
 * 0.2.3 and later.
 *
 * @see OmniPaxos, `omnipaxos/src/storage/mod.rs`, trait `Storage`
 */
import { paxosAtomicWriteName, paxosOperationNames } from '../../../failpoints/index.ts'
import { type Codec, createTransientCborCodec } from '../../base/codec/index.ts'
import type { FileSystem, Path } from '../../base/files/index.ts'
import {
  type ByteSource,
  CompactedError,
  checkBoolean,
  checkDirectory,
  checkIndex,
  checkStoreOptions,
  checkSynchronous,
  formatValue,
  InvalidArgumentError,
  invalidArgument,
  throughFirstHole,
  UnavailableError,
} from '../../base/index.ts'
import type { LabeledLog, LogStore, OpenLogOptions, ReadLimit } from '../log/index.ts'
import {
  checkAssembly,
  checkCodec,
  openLogOptionNames,
  type SharedJournal,
  type SharedLogOptions,
  sharedLogOptionNames,
  stateDirectoryIn,
  storedEntries,
} from '../log/index.ts'
import {
  type CompactOptions,
  checkAttachedMachine,
  type InstallSnapshotOptions,
  lateAttachmentError,
  type ReadSnapshotOptions,
  type SnapshotStore,
} from '../snapshots/index.ts'
import type { Ballot } from './ballot.ts'
import { PaxosCore, type PaxosDurableState, type PaxosStorageDeps, paxosMetaKeys } from './core.ts'
import { openGroup, openNode } from './open.ts'
import type { PaxosOp } from './operations.ts'
import { type PaxosRecovery, recoverPaxos } from './recovery.ts'
import { PaxosSnapshotCalls } from './snapshot-calls.ts'
import type { PaxosLeaderSnapshot, PaxosSnapshotInfo, PaxosSnapshotMeta } from './snapshot-files.ts'
import { decodeStopSign, type StopSign } from './stop-sign.ts'

/** Options of the {@link PaxosStorage} constructor. */
export interface PaxosStorageOptions<T, S> {
  /** Codec for entries. Once one is stored, a codec with another name is refused. Default: CBOR. */
  readonly entryCodec?: Codec<T> | undefined
  /** Codec for snapshots. Once one is stored, a codec with another name is refused. Default: CBOR. */
  readonly snapshotCodec?: Codec<S> | undefined
  /**
   * Whether to refuse calls that would lose decided data or break a promise. If false, the storage records whatever
   * it is told, and reads do not throw for missing entries, as in tsoracle-paxos-toolkit. Default: true.
   */
  readonly strict?: boolean | undefined
  /**
   * Whether decided entries may be trimmed although no snapshot and no attached state machine covers them. Set it
   * for the `trim` of OmniPaxos, which discards entries without a snapshot, or if you check the coverage yourself.
   * Default: false.
   */
  readonly allowUncoveredTrims?: boolean | undefined
}

/** Options of {@link PaxosStorage.open}. */
export interface OpenPaxosStorageOptions<T, S> extends PaxosStorageOptions<T, S>, OpenLogOptions {}

const settingNames = ['entryCodec', 'snapshotCodec', 'strict', 'allowUncoveredTrims']

/**
 * The persistent state of a node of Multi-Paxos with one ballot for its whole log, such as OmniPaxos: entries of
 * type `T`, ballots, and either snapshot files or a snapshot of type `S`. For an engine of your own, use `Acceptor`.
 *
 * Writes marked as deferred are visible immediately and durable after the next commit or flush. A failed
 * write changes nothing, unless its error is marked `inDoubt`. Methods may throw:
 * - `InvalidArgumentError` if a write would break an invariant of Paxos, for example by lowering the promise or by
 *   replacing a decided entry. `docs/paxos-storage.md` lists the invariants. They are not checked if `strict` is false.
 * - `PurgeRefusedError` if a write would remove entries that nothing covers, unless `strict` is false.
 * - `InvalidArgumentError` if an entry is `undefined` or a hole in an array, or if its codec cannot encode
 *   it.
 * - `ClosedError` after `close()`.
 * - `WriteFailedError` if a disk write fails.
 * - `ReadFailedError` if a disk read fails.
 * - `PoisonedError` after a failed write left the on-disk state unknown.
 * - `CorruptionError` if stored data fails verification or cannot be decoded.
 */
export class PaxosStorage<T, S = unknown> {
  readonly #core: PaxosCore<T, S>
  readonly #log: LabeledLog
  readonly #snapshotCalls: PaxosSnapshotCalls<T, S>
  #home: Path | undefined
  /** The calls of {@link recover} that are running or have succeeded. */
  #recoveries = 0

  /**
   * Takes ownership of an open log store, and of a snapshot store if there is one. `close()` closes both.
   * The storage uses the log's name, observer and failpoints. So do snapshots that have none of their own.
   *
   * @throws {ReplicaMismatchError} If the snapshots belong to another log. Both stores stay open and unchanged.
   * @throws {IdentityMismatchError} If `log` belongs to a Raft node or an `Acceptor`, or is a plain log with entries.
   * @throws {InvalidArgumentError} If `log` contains data of another codec, or an option is unknown or invalid.
   */
  constructor(deps: PaxosStorageDeps, options: PaxosStorageOptions<T, S> = {}) {
    checkAssembly(deps, options, settingNames)
    const {
      entryCodec = createTransientCborCodec<T>(),
      snapshotCodec = createTransientCborCodec<S>(),
      strict = true,
      allowUncoveredTrims = false,
    } = checkSettings(options)
    this.#core = new PaxosCore(deps, {
      kind: 'paxos',
      entryCodec,
      snapshotCodec,
      strict,
      allowUncoveredTrims,
    })
    this.#log = this.#core.log
    this.#snapshotCalls = new PaxosSnapshotCalls(this.#core)
  }

  /**
   * Opens the log and the snapshots in `directory`, and holds its lock until `close()`. Create the store with
   * `holdfast init` or `create: true`.
   *
   * @throws Any error from `openLog`, the constructor or `SnapshotStore.open`. Nothing is left open.
   */
  static open<T, S = unknown>(
    directory: string,
    options: OpenPaxosStorageOptions<T, S> = {},
  ): PaxosStorage<T, S> {
    checkDirectory(directory)
    checkStoreOptions(options, [...openLogOptionNames, ...settingNames])
    const { entryCodec, snapshotCodec, strict, allowUncoveredTrims, ...logOptions } = options
    const settings = checkSettings({ entryCodec, snapshotCodec, strict, allowUncoveredTrims })
    return openNode(directory, logOptions, 'paxos', (deps, home) => PaxosStorage.#build(deps, home, settings))
  }

  /**
   * Opens the group `name` in a shared journal: its log, and its snapshots in a directory that belongs to that log.
   * Creating a group blocks for one flush, and opening it again needs none. Closing the journal closes the storage
   * too. `removeSharedLog` removes the group with all its files.
   *
   * @param name 1 to 200 letters, digits or any of `_ . : / -`.
   * @throws Any error from `openSharedLog`, the constructor or `SnapshotStore.open`. Nothing is left open.
   */
  static openShared<T, S = unknown>(
    journal: SharedJournal,
    name: string,
    options: PaxosStorageOptions<T, S> & SharedLogOptions = {},
  ): PaxosStorage<T, S> {
    checkStoreOptions(options, [...sharedLogOptionNames, ...settingNames])
    const { entryCodec, snapshotCodec, strict, allowUncoveredTrims, ...logOptions } = options
    const settings = checkSettings({ entryCodec, snapshotCodec, strict, allowUncoveredTrims })
    return openGroup(journal, name, logOptions, 'paxos', (deps, home) =>
      PaxosStorage.#build(deps, home, settings),
    )
  }

  static #build<T, S>(
    deps: PaxosStorageDeps,
    home: Path,
    settings: PaxosStorageOptions<T, S>,
  ): PaxosStorage<T, S> {
    const storage = new PaxosStorage(deps, settings)
    storage.#home = home
    return storage
  }

  /**
   * The absolute directory for a state machine on disk, where the `holdfast` command looks for it. The state machine
   * must create it, with its parents. In a shared journal, it is deleted when the group is removed.
   *
   * @throws {InvalidArgumentError} If this storage was not created by {@link open} or {@link openShared}.
   */
  get stateDirectory(): string {
    return stateDirectoryIn(this.#home, this.logStore)
  }

  /** The file system that holds {@link stateDirectory}, or `undefined` if this storage has no directory. */
  get fileSystem(): FileSystem | undefined {
    return this.#home?.fileSystem
  }

  /**
   * The state machine's snapshot files. Unrelated to {@link setSnapshot}. The `index` of a file is the number of
   * entries that it covers, which the calls of this class name `upTo`.
   *
   * @throws {InvalidArgumentError} If the constructor was called without `snapshots`.
   */
  get snapshots(): SnapshotStore {
    return this.#core.snapshots
  }

  /** Log name used in errors and metrics. */
  get name(): string {
    return this.#log.name
  }

  /** Underlying log store. Do not modify its entries directly. */
  get logStore(): LogStore {
    return this.#log
  }

  /** The end of the log: the index of the next entry, `getCompactedIdx() + getLogLen()`. Ignores a stop sign. */
  get nextIndex(): number {
    return this.#log.nextIndex
  }

  /**
   * Registers a state machine that persists its own state, replacing any previous one. Entries that it has
   * durably applied can then be trimmed without a snapshot.
   *
   * @throws {InvalidArgumentError} If the first one is attached after {@link recover}, which has then assumed a
   *   state in memory. Not if `strict` is false.
   */
  attachStateMachine(stateMachine: PaxosDurableState): void {
    const core = this.#core
    checkAttachedMachine(stateMachine)
    if (core.isStrict && this.#recoveries > 0 && core.stateMachine === undefined)
      throw lateAttachmentError(this.name)
    core.stateMachine = stateMachine
  }

  /**
   * Checks that the log, the snapshot files and the attached state machine are consistent, and returns the state
   * to start from. A crash can lose the decided index, so the call raises it to `replayFrom`.
   *
   * It reads the newest usable snapshot, unless an attached state machine can resume from the log alone. It
   * never finishes an interrupted {@link installSnapshot}, because a snapshot file has no ballot to promise. It
   * deletes the file of such an installation, unless `strict` is false.
   *
   * @throws {ReplicaMismatchError} With kind `gap` if the log begins beyond all that the node can restore, or
   *   `ahead` if the state machine is beyond the end of the log. Nothing is modified.
   * @throws {InvalidArgumentError} If only the snapshot of {@link setSnapshot} could close the gap. Also if
   *   snapshots record a membership, but the state machine resumes without one.
   * @throws {ReadFailedError} If a snapshot that the node needs cannot be read. The call can be repeated.
   * @throws {CorruptionError} If the log store has lost a promise or decided entries. Rebuild the node.
   */
  async recover(options: ReadSnapshotOptions = {}): Promise<PaxosRecovery> {
    this.#recoveries += 1
    try {
      return await recoverPaxos(this.#core, this.#snapshotCalls, options)
    } catch (error) {
      this.#recoveries -= 1
      throw error
    }
  }

  /**
   * Moves the compacted index to the previous snapshot file and trims the log there, deletes all other files, and
   * then writes a snapshot of the local state. The disk thus holds at most two. It never trims beyond
   * `meta.upTo`. Everything is durable when the promise resolves.
   *
   * Calls of this method and of {@link installSnapshot} run one at a time. Bytes, and an array of them, are copied at
   * once. A stream or an iterator is read when the turn of this call has come, so it needs `options.isPinned`. Do
   * not await the call in the loop that sends heartbeats.
   *
   * @param meta The number of entries that `data` reflects, and the members after them if they can change.
   * @param data The call closes it, provided that the storage has {@link snapshots}. If it fails, its error is
   *   thrown and nothing is published.
   * @returns The new snapshot, or `undefined` if an intact snapshot or a trim has already reached `meta.upTo`.
   * @throws {UnavailableError} If `meta.upTo` is beyond the end of the log. A stop sign does not count.
   * @throws {InvalidArgumentError} If `meta` has an `index`, covers undecided entries, or has no `membership`
   *   although a stored snapshot has one. Also if `data` has no chunk, or is a stream or an iterator that is not
   *   declared pinned, was passed to an earlier call, or has lost chunks to another reader. Also if the storage has
   *   no {@link snapshots}.
   * @throws {SnapshotError} With kind `closed` after `close()`. If `keepPrevious` is false, with kind `corrupt`
   *   if the new snapshot is not read back intact.
   * @throws {WriteFailedError | ReadFailedError} Unless it is in doubt, the storage remains usable. Try again
   *   later.
   */
  compact(
    meta: PaxosSnapshotMeta,
    data: ByteSource,
    options?: CompactOptions,
  ): Promise<PaxosSnapshotInfo | undefined> {
    return this.#snapshotCalls.compact(meta, data, options)
  }

  /**
   * Returns the snapshot file to send to a node that needs trimmed entries: the newest one from which the log
   * continues, and which is not known to be corrupt. If there is none, it returns `undefined`. Compact then.
   *
   * @throws {ReadFailedError} If the disk has failed to read the only such snapshot. The call can be repeated.
   * @throws {InvalidArgumentError} If the storage has no {@link snapshots}.
   */
  newestSnapshot(): PaxosSnapshotInfo | undefined {
    return this.#snapshotCalls.newest()
  }

  /**
   * Receives a leader's snapshot file, and makes the log start after it. It first makes room as {@link compact}
   * does. After the transfer, one write raises the promise to `info.ballot` if it is lower, and moves the decided
   * index, the compacted index and the start of the log to `info.upTo`. Accepted entries from there on are kept.
   * That write blocks, and the promise resolves at once, so that no message is handled in between.
   *
   * **The accepted round does not change.** A round is accepted only together with the leader's whole suffix,
   * because a shorter log of that round could otherwise win the next election.
   *
   * Everything is durable when the promise resolves, so the node may then reply. After a crash,
   * {@link recover} finds the old log or the complete installation. If the call rejects, do not acknowledge the
   * snapshot: it is not installed, unless the storage is poisoned or closed.
   *
   * Calls of this method and of `compact` run one at a time, so abort a stalled transfer through
   * `options.signal`.
   *
   * @param info The metadata of the snapshot on the leader, and the leader's ballot.
   * @param data As in {@link compact}.
   * @returns The snapshot to load into the state. `undefined` if the node has already decided all of its entries:
   *   nothing is installed or promised then, so keep the state and apply the log. `data` has been read to its end
   *   in both cases.
   * @throws {SnapshotError} With kind `corrupt` if `data` does not match `info.sha256`, or `closed` after `close()`.
   * @throws {InvalidArgumentError} If `info` has an `index`, lacks its `sha256` or its `ballot`, or has no
   *   `membership` although a stored snapshot has one. Also if it passes a decided stop sign within that
   *   configuration, or if the storage has no {@link snapshots}. Nothing has changed.
   * @throws {WriteFailedError | ReadFailedError} Unless it is in doubt, the storage remains usable.
   */
  installSnapshot(
    info: PaxosLeaderSnapshot,
    data: ByteSource,
    options?: InstallSnapshotOptions,
  ): Promise<PaxosSnapshotInfo | undefined> {
    return this.#snapshotCalls.install(info, data, options)
  }

  /**
   * Appends `entry`. Durable on return.
   *
   * @returns The new {@link getLogLen}. After a compaction, that is not an index: use {@link nextIndex}.
   */
  appendEntry(entry: T, extra?: never): number {
    this.#refuseExtra('appendEntry(entry)', extra)
    return this.#writeOne({ kind: 'appendEntry', entry })
  }

  /** Atomically appends `entries` and returns the new log length. Durable on return. */
  appendEntries(entries: readonly T[], extra?: never): number {
    this.#refuseExtra('appendEntries(entries)', extra)
    return this.#writeOne({ kind: 'appendEntries', entries })
  }

  /**
   * Atomically replaces all entries at or above `from` and returns the new log length. Durable on return.
   *
   * @throws {CompactedError} If `from` was trimmed or compacted.
   * @throws {LogGapError} If `from` is past the end of the log. Without entries, the call does nothing instead if
   *   `from` follows the stored stop sign, or if `strict` is false.
   */
  appendOnPrefix(from: number, entries: readonly T[]): number {
    return this.#writeOne({ kind: 'appendOnPrefix', from, entries })
  }

  /** Stores the highest promised round. Durable on return. */
  setPromise(ballot: Ballot): void {
    this.#writeOne({ kind: 'setPromise', ballot })
  }

  /** Returns the highest promised round, or `undefined` if none is stored. */
  getPromise(): Ballot | undefined {
    this.#core.engineLog.assertReadable()
    return this.#core.promise()
  }

  /** Stores the round in which entries were last accepted. Durable on return. */
  setAcceptedRound(ballot: Ballot, extra?: never): void {
    this.#refuseExtra('setAcceptedRound(ballot)', extra)
    this.#writeOne({ kind: 'setAcceptedRound', ballot })
  }

  /** Returns the round in which entries were last accepted, or `undefined` if none is stored. */
  getAcceptedRound(): Ballot | undefined {
    this.#core.engineLog.assertReadable()
    return this.#core.acceptedRound()
  }

  /**
   * Stores the index after the last decided entry, which may not decrease. Deferred. But while a batch has a
   * promise or an accepted round that is not durable, a write that raises the index blocks until it is.
   */
  setDecidedIdx(index: number): void {
    this.#writeOne({ kind: 'setDecidedIdx', index })
  }

  /** Returns the index after the last decided entry, or 0 if nothing is decided. */
  getDecidedIdx(): number {
    this.#core.engineLog.assertReadable()
    return this.#core.decidedIdx()
  }

  /**
   * Returns the entries in `[from, to)`. If `strict` is false, it returns an empty array in place of these errors.
   *
   * @param limit Its `maxBytes` ends the result early, after at least one entry. It counts the encoded entries.
   * @throws {CompactedError} If some of them are trimmed, or a leader's snapshot has replaced them.
   * @throws {UnavailableError} If `to` is greater than {@link nextIndex}.
   * @throws {InvalidArgumentError} If `from` is greater than `to`.
   */
  getEntries(from: number, to: number, limit: ReadLimit = {}): T[] {
    this.#core.engineLog.assertReadable(from)
    const stored = this.#readOrNothing(from, to, limit)
    if (this.#core.isStrict) this.#checkRead(from, to, stored.length > 0 || from === to)
    return stored.map((bytes, offset) => this.#core.decodeEntry(from + offset, bytes))
  }

  #readOrNothing(from: number, to: number, limit: ReadLimit): Uint8Array[] {
    try {
      return this.#log.read(from, to, limit)
    } catch (error) {
      if (error instanceof CompactedError || error instanceof UnavailableError) return []
      throw error
    }
  }

  /**
   * Returns the entries from index `from` to the end of the log.
   *
   * @throws {CompactedError} If some of these entries are trimmed, or exist only in a snapshot. Returning the
   *   remaining entries would make an engine send them under the wrong indexes. If `strict` is false, the
   *   remaining entries are returned anyway.
   */
  getSuffix(from: number, extra?: never): T[] {
    this.#refuseExtra('getSuffix(from)', extra)
    if (this.#core.isStrict) checkIndex('from', from)
    this.#core.engineLog.assertReadable(from)
    const entries = Array.from(storedEntries(this.#log, from), ({ index, value }) =>
      this.#core.decodeEntry(index, value),
    )
    if (this.#core.isStrict && from < this.nextIndex)
      this.#checkRead(from, this.nextIndex, entries.length === this.nextIndex - from)
    return entries
  }

  /** Throws unless the entries of `[from, to)` may be returned. `isFound` says whether the log has them all. */
  #checkRead(from: number, to: number, isFound: boolean): void {
    const { name, firstIndex, compactedIndex, nextIndex } = this.#log
    if (from > to)
      throw new InvalidArgumentError(
        'from',
        `Invalid range [${from}, ${to}): from must not be greater than to`,
      )
    const isCompacted = from < Math.max(firstIndex, compactedIndex) && from < this.#core.firstReadableIndex()
    if (!isCompacted && to <= nextIndex && isFound) return
    const action = `Cannot read the entries [${from}, ${to}) of log "${name}"`
    if (!isCompacted && to > nextIndex)
      throw new UnavailableError(
        { index: to - 1, lastIndex: nextIndex - 1 },
        `${action}: it ends before index ${nextIndex}. Read no further than nextIndex, which does not count a stop sign`,
      )
    throw new CompactedError(
      { index: from, firstIndex, compactedIndex },
      `${action}: entries before index ${Math.max(firstIndex, compactedIndex)} are missing. Restore or send a snapshot instead`,
    )
  }

  /**
   * Returns the log length, `nextIndex - compactedIndex`. The engine adds the compacted index to it to obtain
   * its accepted index.
   */
  getLogLen(): number {
    return this.#log.nextIndex - this.#log.compactedIndex
  }

  /**
   * Removes the entries below `upTo`, which must be decided or compacted. Deferred.
   *
   * @throws {PurgeRefusedError} Unless a snapshot file, the attached state machine or the snapshot of
   *   {@link setSnapshot} covers them, or `allowUncoveredTrims` is set.
   */
  trim(upTo: number): void {
    this.#writeOne({ kind: 'trim', upTo })
  }

  /**
   * Raises the compacted index. Deferred. It may pass the decided index only in a {@link writeAtomically} call
   * that also stores a snapshot.
   */
  setCompactedIdx(index: number): void {
    this.#writeOne({ kind: 'setCompactedIdx', index })
  }

  /** Returns the compacted index, or 0 before the first compaction. */
  getCompactedIdx(): number {
    return this.#log.compactedIndex
  }

  /**
   * Stores the snapshot of the entries below the compacted index. `undefined` clears it. Deferred.
   *
   * The snapshot is stored as given, because Holdfast cannot look inside it. To have an outdated one refused,
   * write it together with its index in one {@link writeAtomically} call. It covers the entries up to the index
   * of the next write that raises the compacted index or trims. A trim beyond that needs a new snapshot.
   */
  setSnapshot(snapshot: S | undefined, extra?: never): void {
    this.#refuseExtra('setSnapshot(snapshot)', extra)
    this.#writeOne({ kind: 'setSnapshot', snapshot })
  }

  /**
   * Returns the snapshot of {@link setSnapshot}, if any.
   *
   * @throws {CompactedError} If the log has been trimmed beyond that snapshot, or without one, because a snapshot
   *   file or the attached state machine covers the entries. Not with `allowUncoveredTrims`, or if `strict` is false.
   */
  getSnapshot(): S | undefined {
    const core = this.#core
    const bytes = this.#readMeta(paxosMetaKeys.snapshot, (stored) => stored)
    if (core.isStrict && !core.covers.allowUncoveredTrims) this.#checkSnapshotIsCurrent()
    return bytes && checkSynchronous('snapshotCodec.decode', core.decodeSnapshot(bytes))
  }

  #checkSnapshotIsCurrent(): void {
    const [index, start] = [this.#core.snapshotIdx() ?? 0, this.#core.firstReadableIndex()]
    if (index >= start) return
    const { name, firstIndex, compactedIndex } = this.#log
    throw new CompactedError(
      { index, firstIndex, compactedIndex },
      `Cannot start log "${name}" from getSnapshot(): it covers ${index} entries, but the log begins at index ${start}. ` +
        'Call recover(), which finds the snapshot file or the state that covers the others',
    )
  }

  /**
   * Stores the stop sign. `undefined` clears it. Durable on return, because the engine counts a stop sign as
   * an accepted entry.
   */
  setStopsign(stopsign: StopSign | undefined): void {
    this.#writeOne({ kind: 'setStopsign', stopsign })
  }

  /** Returns the stored stop sign, if any. */
  getStopsign(): StopSign | undefined {
    return this.#readMeta(paxosMetaKeys.stopsign, decodeStopSign)
  }

  /**
   * Applies `ops` in order as one crash-atomic write. Durable on return unless every operation is deferred.
   */
  writeAtomically(ops: readonly PaxosOp<T, S>[], extra?: never): void {
    this.#refuseExtra('writeAtomically(ops)', extra)
    if (!Array.isArray(ops))
      throw this.#core.batches.noteFailure(invalidArgument('ops', 'an array of operations', ops))
    this.#core.write(paxosAtomicWriteName, Array.from(throughFirstHole(ops)))
  }

  /**
   * Runs `work` and makes its writes durable with one flush (group commit). Each write is visible
   * immediately. Compute the engine's replies inside the callback, and hold them until the promise resolves. By
   * then the storage may show the writes of a later batch, which are not durable.
   *
   * The promise also waits for all earlier batches, because `work` may have read their writes, and for a
   * snapshot stored with `setSnapshot`, although that write is otherwise deferred. A batch that only decides
   * entries, or trims decided ones, needs no flush of its own.
   *
   * Once a write of the batch has failed, its later writes throw the same error, because an entry would take the
   * index of a rejected one. Until the batch has rejected and is awaited, so do all other writes except
   * `setPromise`. A batch without writes then rejects too, because its engine may answer for the rejected write.
   *
   * @param work Synchronous callback in which the engine handles messages and proposals.
   * @returns The result of `work`, once the writes are durable.
   * @throws The error of the first failed write, or else the error thrown by `work`. The writes before it
   *   are not undone. Discard the engine instance and start a new one from this store.
   */
  batch<R>(work: () => R): Promise<R> {
    return this.#core.batches.run(work)
  }

  /** Resolves when all earlier writes are durable, including deferred ones. */
  async flush(): Promise<void> {
    await this.#core.batches.flush()
  }

  /** Flushes like {@link flush}, but blocks until the writes are durable. */
  flushSync(): void {
    this.#log.flushSync()
  }

  /** Flushes and closes the log and the snapshot store. Idempotent. */
  close(): void {
    this.#core.end('close')
  }

  /**
   * Closes both stores without flushing. Deferred writes are lost, as they would be after SIGKILL. If a write has
   * failed, the lock can remain a little longer, so reopen with backoff on `LogLockedError`.
   */
  abort(): void {
    this.#core.end('abort')
  }

  /** Releases the resource at the end of a `using` block. */
  [Symbol.dispose](): void {
    this.close()
  }

  /**
   * Without a type check, `appendEntry(...entries)` would store only one entry, and `setSnapshot(index, state)`
   * would store the index in place of the state.
   */
  #refuseExtra(signature: string, extra: unknown): void {
    if (extra === undefined || !this.#core.isStrict) return
    const message = `Invalid second argument ${formatValue(extra)}: ${signature} takes only one, and would ignore it`
    throw this.#core.batches.noteFailure(new InvalidArgumentError('extra', message))
  }

  #writeOne(op: PaxosOp<T, S>): number {
    this.#core.write(paxosOperationNames[op.kind], [op])
    return this.getLogLen()
  }

  #readMeta<V>(key: string, decode: (bytes: Uint8Array) => V | undefined): V | undefined {
    this.#core.engineLog.assertReadable()
    return this.#core.engineLog.readMeta(key, decode)
  }
}

/** Checks the settings before a log is opened, so that an invalid call creates nothing. */
function checkSettings<T, S>(settings: PaxosStorageOptions<T, S>): PaxosStorageOptions<T, S> {
  const { entryCodec, snapshotCodec, strict = true, allowUncoveredTrims = false } = settings
  checkBoolean('strict', strict)
  checkBoolean('allowUncoveredTrims', allowUncoveredTrims)
  if (entryCodec !== undefined) checkCodec('entryCodec', entryCodec)
  if (snapshotCodec !== undefined) checkCodec('snapshotCodec', snapshotCodec)
  return settings
}
