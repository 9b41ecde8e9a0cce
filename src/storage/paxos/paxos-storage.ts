/**
 * Implements the OmniPaxos storage interface on a {@link LogStore}. Indexes are absolute, as in OmniPaxos
 * 0.2.3 and later.
 *
 * @see OmniPaxos, `omnipaxos/src/storage/mod.rs`, trait `Storage`
 */
import { paxosAtomicWriteName, paxosOperationNames } from '../../../failpoints/index.ts'
import { type Codec, createTransientCborCodec, readU64, writeU64 } from '../../base/codec/index.ts'
import { type FileSystem, Path } from '../../base/files/index.ts'
import {
  CompactedError,
  checkBoolean,
  checkDirectory,
  checkFields,
  checkIndex,
  checkObject,
  checkStoreOptions,
  checkSynchronous,
  copyBytes,
  formatValue,
  InvalidArgumentError,
  invalidArgument,
  isThenable,
  paxosEngineSites,
  WriteFailedError,
} from '../../base/index.ts'
import type { LabeledLog, LogStore, OpenLogOptions, PackedEntries, PackedOp } from '../log/index.ts'
import {
  buildOnLog,
  checkAssembly,
  checkCodec,
  EngineLog,
  EntryPacker,
  openGroupLog,
  openLog,
  openLogOptionNames,
  type SharedJournal,
  type SharedLogOptions,
  StoredCodec,
  sharedLogOptionNames,
  stateDirectoryIn,
  writeReserved,
} from '../log/index.ts'
import { describeTermlessLog, SnapshotStore } from '../snapshots/index.ts'
import { type Ballot, decodeBallot, encodeBallot } from './ballot.ts'
import { checkOperations, type StoredPaxos } from './check-operations.ts'
import { isDeferred, mayInstallSnapshot, opFields, type PaxosOp } from './operations.ts'
import { decodeStopSign, encodeStopSign, type StopSign } from './stop-sign.ts'

/** Options of the {@link PaxosStorage} constructor. */
export interface PaxosStorageOptions<T, S> {
  /** Codec for entries. Once one is stored, a codec with another name is refused. Default: CBOR. */
  readonly entryCodec?: Codec<T> | undefined
  /** Codec for snapshots. Once one is stored, a codec with another name is refused. Default: CBOR. */
  readonly snapshotCodec?: Codec<S> | undefined
  /**
   * Whether to refuse calls that would lose decided data or break a promise. If false, the storage records whatever
   * it is told, and `getSuffix` skips trimmed entries, as in tsoracle-paxos-toolkit. Default: true.
   */
  readonly strict?: boolean | undefined
}

/** Options of {@link PaxosStorage.open}. */
export interface OpenPaxosStorageOptions<T, S> extends PaxosStorageOptions<T, S>, OpenLogOptions {}

/** The open stores from which a {@link PaxosStorage} is assembled. */
export interface PaxosStorageDeps {
  readonly log: LogStore
  /** The state machine's snapshot files, if it has any. */
  readonly snapshots?: SnapshotStore | undefined
}

export const paxosMetaKeys = {
  promise: 'holdfast.paxos.promise',
  acceptedRound: 'holdfast.paxos.accepted_round',
  decidedIdx: 'holdfast.paxos.decided_idx',
  snapshot: 'holdfast.paxos.snapshot',
  stopsign: 'holdfast.paxos.stopsign',
  entryCodec: 'holdfast.paxos.entry_codec',
  snapshotCodec: 'holdfast.paxos.snapshot_codec',
} as const

const settingNames = ['entryCodec', 'snapshotCodec', 'strict']

/** What a write has thrown, which may be any value. */
interface Failure {
  readonly error: unknown
}

/**
 * The persistent state of an OmniPaxos node: entries of type `T`, a snapshot of type `S`, and ballots.
 *
 * Writes marked as deferred are visible immediately and durable after the next commit or flush. A failed
 * write changes nothing, unless its error is marked `inDoubt`. Methods may throw:
 * - `InvalidArgumentError` if a write would break an invariant of Paxos, for example by lowering the promise or by
 *   replacing a decided entry. `docs/paxos.md` lists the invariants. They are not checked if `strict` is false.
 * - `InvalidArgumentError` if an entry is `undefined` or a hole in an array, or if its codec cannot encode
 *   it.
 * - `ClosedError` after `close()`.
 * - `WriteFailedError` if a disk write fails.
 * - `ReadFailedError` if a disk read fails.
 * - `PoisonedError` after a failed write left the on-disk state unknown.
 * - `CorruptionError` if stored data fails verification or cannot be decoded.
 */
export class PaxosStorage<T, S = unknown> {
  readonly #log: LabeledLog
  readonly #engineLog: EngineLog
  readonly #entryCodec: StoredCodec<T>
  readonly #snapshotCodec: StoredCodec<S>
  readonly #isStrict: boolean
  readonly #snapshots: SnapshotStore | undefined
  #home: Path | undefined
  /** The running `batch()` callback, with the error of its first failed write. */
  #batch: { hasWritten?: true; failure?: Failure } | undefined
  /** The failure of a batch that has not rejected yet, so that its caller may not know. */
  #undeliveredFailure: Failure | undefined
  /** Resolves once the latest batch has its outcome. */
  #lastBatch: Promise<unknown> | undefined
  /** Whether a snapshot may still be deferred. An engine acknowledges it like entries. */
  #hasDeferredSnapshot = false

  /**
   * Takes ownership of an open log store, and of a snapshot store if there is one. `close()` closes both.
   * The storage uses the log's name, observer and failpoints. So do snapshots that have none of their own.
   *
   * @throws {ReplicaMismatchError} If the snapshots belong to another log. Both stores stay open and unchanged.
   * @throws {IdentityMismatchError} If `log` belongs to a Raft node, or is a plain log with entries.
   * @throws {InvalidArgumentError} If `log` contains data of another codec, or an option is unknown or invalid.
   */
  constructor(deps: PaxosStorageDeps, options: PaxosStorageOptions<T, S> = {}) {
    checkAssembly(deps, options, settingNames)
    const { log, snapshots } = deps
    const {
      entryCodec = createTransientCborCodec<T>(),
      snapshotCodec = createTransientCborCodec<S>(),
      strict = true,
    } = options
    checkBoolean('strict', strict)
    this.#log = log
    this.#engineLog = new EngineLog(log, 'paxos', paxosEngineSites)
    this.#entryCodec = new StoredCodec(log, paxosMetaKeys.entryCodec, 'entryCodec', entryCodec)
    this.#snapshotCodec = new StoredCodec(log, paxosMetaKeys.snapshotCodec, 'snapshotCodec', snapshotCodec)
    this.#isStrict = strict
    this.#snapshots = snapshots
    if (snapshots === undefined) return
    checkObject('deps.snapshots', snapshots, 'a `SnapshotStore`')
    snapshots.attachLog(log, {
      isCompatible: (snapshot) => describeTermlessLog(log, this.getDecidedIdx()).contains(snapshot),
      needsSnapshot: () => log.firstIndex > 0,
      purgedIndex: () => log.firstIndex,
      flush: () => log.flush(),
    })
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
    const { entryCodec, snapshotCodec, strict, ...logOptions } = options
    const settings = checkSettings({ entryCodec, snapshotCodec, strict })
    const log = openLog(directory, logOptions)
    return PaxosStorage.#build(log, new Path(directory, options.fileSystem), 'node', settings)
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
    const { entryCodec, snapshotCodec, strict, ...logOptions } = options
    const settings = checkSettings({ entryCodec, snapshotCodec, strict })
    let storage: PaxosStorage<T, S> | undefined
    const { log, home } = openGroupLog(journal, name, logOptions, () => storage?.snapshots.close())
    storage = PaxosStorage.#build(log, home, 'group', settings)
    return storage
  }

  static #build<T, S>(
    log: LogStore,
    home: Path,
    owner: 'node' | 'group',
    settings: PaxosStorageOptions<T, S>,
  ): PaxosStorage<T, S> {
    return buildOnLog(log, 'paxos', () => {
      const snapshots = SnapshotStore.openIn(home, owner, log.name)
      const storage = new PaxosStorage({ log, snapshots }, settings)
      storage.#home = home
      return storage
    })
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
   * The state machine's snapshot files. Unrelated to {@link setSnapshot}.
   *
   * @throws {InvalidArgumentError} If the constructor was called without `snapshots`.
   */
  get snapshots(): SnapshotStore {
    if (this.#snapshots !== undefined) return this.#snapshots
    throw new InvalidArgumentError(
      'log',
      `Log "${this.#log.name}" has no snapshot store. Use PaxosStorage.open(), or pass { log, snapshots } to the constructor`,
    )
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

  /** Appends `entry` and returns the new log length. Durable on return. */
  appendEntry(entry: T): number {
    return this.#writeOne({ kind: 'appendEntry', entry })
  }

  /** Atomically appends `entries` and returns the new log length. Durable on return. */
  appendEntries(entries: readonly T[]): number {
    return this.#writeOne({ kind: 'appendEntries', entries })
  }

  /**
   * Atomically replaces all entries at or above `from` and returns the new log length. Durable on return.
   * Does nothing if `entries` is empty and `from` is past the end of the log.
   *
   * @throws {CompactedError} If `from` was trimmed or compacted.
   * @throws {LogGapError} If `entries` is not empty and `from` is past the end of the log.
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
    return this.#readMeta(paxosMetaKeys.promise, decodeBallot)
  }

  /** Stores the round in which entries were last accepted. Durable on return. */
  setAcceptedRound(ballot: Ballot): void {
    this.#writeOne({ kind: 'setAcceptedRound', ballot })
  }

  /** Returns the round in which entries were last accepted, or `undefined` if none is stored. */
  getAcceptedRound(): Ballot | undefined {
    return this.#readMeta(paxosMetaKeys.acceptedRound, decodeBallot)
  }

  /** Stores the index after the last decided entry, which may not decrease. Deferred. */
  setDecidedIdx(index: number): void {
    this.#writeOne({ kind: 'setDecidedIdx', index })
  }

  /** Returns the index after the last decided entry, or 0 if nothing is decided. */
  getDecidedIdx(): number {
    return this.#readMeta(paxosMetaKeys.decidedIdx, decodeIndex) ?? 0
  }

  /** Returns the entries in `[from, to)`, or an empty array if any of them is missing. */
  getEntries(from: number, to: number): T[] {
    this.#engineLog.assertReadable(from)
    return this.#log.read(from, to).map((bytes, offset) => this.#decodeEntry(from + offset, bytes))
  }

  /**
   * Returns the entries from index `from` to the end of the log.
   *
   * @throws {CompactedError} If some of these entries are trimmed, or exist only in a snapshot. Returning the
   *   remaining entries would make an engine send them under the wrong indexes. If `strict` is false, the
   *   remaining entries are returned anyway.
   */
  getSuffix(from: number): T[] {
    this.#engineLog.assertReadable(from)
    const entries = Array.from(this.#log.entries(from), ({ index, value }) => this.#decodeEntry(index, value))
    const { name, firstIndex, compactedIndex, nextIndex } = this.#log
    if (!this.#isStrict || from + entries.length >= nextIndex) return entries
    throw new CompactedError(
      { index: from, firstIndex, compactedIndex },
      `Cannot read the suffix from index ${from} of log "${name}": entries before index ${Math.max(firstIndex, compactedIndex)} are missing. ` +
        'Send a snapshot instead, or trim only what every node has decided',
    )
  }

  /**
   * Returns the log length, `nextIndex - compactedIndex`. The engine adds the compacted index to it to obtain
   * its accepted index.
   */
  getLogLen(): number {
    return this.#log.nextIndex - this.#log.compactedIndex
  }

  /** Removes the entries below `upTo`, which must be decided or compacted. Deferred. */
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
   * write it together with its index in one {@link writeAtomically} call.
   */
  setSnapshot(snapshot: S | undefined): void {
    this.#writeOne({ kind: 'setSnapshot', snapshot })
  }

  /** Returns the stored snapshot, if any. */
  getSnapshot(): S | undefined {
    const bytes = this.#readMeta(paxosMetaKeys.snapshot, (stored) => stored)
    return bytes && checkSynchronous('snapshotCodec.decode', this.#decodeSnapshot(bytes))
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
  writeAtomically(ops: readonly PaxosOp<T, S>[]): void {
    if (!Array.isArray(ops)) throw this.#failBatch(invalidArgument('ops', 'an array of operations', ops))
    // Array.from turns holes into `undefined`, so that they are rejected instead of skipped.
    this.#write(paxosAtomicWriteName, Array.from(ops))
  }

  /**
   * Runs `work` and makes its writes durable with one flush (group commit). Each write is visible
   * immediately. Hold the engine's outgoing messages until the promise resolves.
   *
   * The promise also waits for all earlier batches, because `work` may have read their writes, and for a
   * snapshot stored with `setSnapshot`, although that write is otherwise deferred. A batch that only decides
   * entries, or trims decided ones, needs no flush of its own.
   *
   * Once a write of the batch has failed, its later writes throw the same error, because an entry would take the
   * index of a rejected one. Until the batch has rejected, so do all other writes except `setPromise`.
   * A batch without writes then rejects too, because its engine may answer for the rejected write.
   *
   * @param work Synchronous callback in which the engine handles messages and proposals.
   * @returns The result of `work`, once the writes are durable.
   * @throws The error of the first failed write, or else the error thrown by `work`. The writes before it
   *   are not undone. Discard the engine instance and start a new one from this store.
   */
  async batch<R>(work: () => R): Promise<R> {
    const refuse = (message: string) =>
      this.#engineLog.reportRejection('batch', new InvalidArgumentError('work', message))
    if (typeof work !== 'function')
      throw refuse(`Invalid batch callback ${formatValue(work)}: expected a function`)
    const outer = this.#batch
    const batch = outer ?? {}
    this.#batch = batch
    try {
      const result = work()
      if (!isThenable(result)) return result
      // The rest of the callback may still fail, which must not end the process.
      Promise.resolve(result).catch(() => undefined)
      throw refuse(
        'Invalid batch callback: it returned a promise, but a batch ends when its callback returns. Use a synchronous function',
      )
    } finally {
      this.#batch = outer
      const failure = batch.failure ?? (batch.hasWritten ? undefined : this.#undeliveredFailure)
      // The flushes do not order the outcomes: in a shared journal, an earlier one also waits for other logs.
      const earlier = this.#lastBatch
      const finished = this.#finishBatch(failure).finally(() => earlier)
      this.#lastBatch = finished.catch(() => undefined)
      try {
        await finished
      } finally {
        if (outer === undefined && batch.failure === this.#undeliveredFailure)
          this.#undeliveredFailure = undefined
      }
    }
  }

  /** Resolves when all earlier writes are durable, including deferred ones. */
  async flush(): Promise<void> {
    await this.#log.flush()
  }

  /** Flushes like {@link flush}, but blocks until the writes are durable. */
  flushSync(): void {
    this.#log.flushSync()
  }

  /** Flushes and closes the log and the snapshot store. Idempotent. */
  close(): void {
    try {
      this.#snapshots?.close()
    } finally {
      this.#log.close()
    }
  }

  /** Closes both stores without flushing. Deferred writes are lost, as they would be after SIGKILL. */
  abort(): void {
    try {
      this.#snapshots?.close()
    } finally {
      this.#log.abort()
    }
  }

  /** Releases the resource at the end of a `using` block. */
  [Symbol.dispose](): void {
    this.close()
  }

  #writeOne(op: PaxosOp<T, S>): number {
    this.#write(paxosOperationNames[op.kind], [op])
    return this.getLogLen()
  }

  /** Throws the error of a failed write in place of any error from the engine, because it is the cause. */
  async #finishBatch(failure: Failure | undefined): Promise<void> {
    try {
      const label = { operation: 'batch', parts: [] }
      if (this.#hasDeferredSnapshot) this.#log.stage([], label)
      this.#hasDeferredSnapshot = false
      if (this.#log.hasPendingWrites) await this.#log.flush(label)
    } catch (error) {
      if (failure === undefined || error instanceof WriteFailedError) throw error
    }
    if (failure !== undefined) throw failure.error
  }

  #write(operation: string, ops: readonly PaxosOp<T, S>[]): void {
    const batch = this.#batch
    // A promise is the only write that does not depend on the earlier ones.
    const failure =
      batch?.failure ?? (ops.every((op) => op?.kind === 'setPromise') ? undefined : this.#undeliveredFailure)
    if (failure !== undefined) {
      if (batch !== undefined) batch.failure = failure
      throw failure.error
    }
    const durability = ops.every(isDeferred) ? 'deferred' : batch === undefined ? 'blocking' : 'background'
    const packer = EntryPacker.acquire()
    try {
      const logOps = this.#prepare(operation, ops, packer)
      const parts =
        operation === paxosAtomicWriteName
          ? [...new Set(ops.map(({ kind }) => paxosOperationNames[kind]))]
          : undefined
      this.#engineLog.write(operation, durability, logOps, parts)
      if (batch !== undefined) batch.hasWritten = true
      this.#hasDeferredSnapshot ||= durability === 'deferred' && mayInstallSnapshot(ops)
    } catch (error) {
      if (batch?.hasWritten && error instanceof WriteFailedError && !error.inDoubt)
        error.message += '. The earlier writes of this batch are kept'
      throw this.#failBatch(error)
    } finally {
      packer.release()
    }
  }

  /** Records and returns the error of a write, because the engine may swallow it, or wrap it in one of its own. */
  #failBatch(error: unknown): unknown {
    if (this.#batch !== undefined) {
      this.#batch.failure ??= { error }
      this.#undeliveredFailure ??= this.#batch.failure
    }
    return error
  }

  #prepare(operation: string, ops: readonly PaxosOp<T, S>[], packer: EntryPacker): PackedOp[] {
    try {
      const logOps = ops.flatMap((op) => this.#translate(op, packer))
      for (const op of ops) checkFields('ops', op, opFields[op.kind])
      if (this.#isStrict) checkOperations(this.#stored(), ops)
      return logOps
    } catch (error) {
      throw this.#engineLog.reportRejection(operation, error)
    }
  }

  #stored(): StoredPaxos {
    const log = this.#engineLog
    return {
      log: this.#log.name,
      firstIndex: this.#log.firstIndex,
      nextIndex: this.#log.nextIndex,
      compactedIdx: this.#log.compactedIndex,
      decidedIdx: log.readMeta(paxosMetaKeys.decidedIdx, decodeIndex) ?? 0,
      promise: () => log.readMeta(paxosMetaKeys.promise, decodeBallot),
      acceptedRound: () => log.readMeta(paxosMetaKeys.acceptedRound, decodeBallot),
      encodedStopsign: () => this.#log.getMeta(paxosMetaKeys.stopsign),
      hasSnapshot: () => this.#log.getMeta(paxosMetaKeys.snapshot) !== undefined,
    }
  }

  #translate(op: PaxosOp<T, S>, packer: EntryPacker): PackedOp[] {
    switch (op?.kind) {
      case 'appendEntry':
        return [
          { kind: 'append', entries: this.#pack([op.entry], packer) },
          ...this.#entryCodec.recordingOps(),
        ]
      case 'appendEntries':
        return [{ kind: 'append', entries: this.#pack(op.entries, packer) }, ...this.#recordEntryCodec(op)]
      case 'appendOnPrefix':
        checkIndex('from', op.from)
        return [
          { kind: 'replaceSuffix', from: op.from, entries: this.#pack(op.entries, packer) },
          ...this.#recordEntryCodec(op),
        ]
      case 'setPromise':
        return [writeReserved(paxosMetaKeys.promise, encodeBallot(op.ballot))]
      case 'setAcceptedRound':
        return [writeReserved(paxosMetaKeys.acceptedRound, encodeBallot(op.ballot))]
      case 'setStopsign':
        return [
          writeReserved(
            paxosMetaKeys.stopsign,
            op.stopsign === undefined ? undefined : encodeStopSign(op.stopsign),
          ),
        ]
      case 'setDecidedIdx':
        return [writeReserved(paxosMetaKeys.decidedIdx, encodeIndex(op.index))]
      case 'setCompactedIdx':
        checkIndex('index', op.index)
        return [{ kind: 'setCompactedIndex', index: op.index }]
      case 'trim':
        checkIndex('upTo', op.upTo)
        return [{ kind: 'trim', upTo: op.upTo }]
      case 'setSnapshot':
        if (op.snapshot === undefined) return [writeReserved(paxosMetaKeys.snapshot, undefined)]
        return [
          writeReserved(paxosMetaKeys.snapshot, this.#encodeSnapshot(op.snapshot)),
          ...this.#snapshotCodec.recordingOps(),
        ]
      default:
        throw new InvalidArgumentError(
          'ops',
          `Invalid operation kind ${formatValue((op as { kind?: unknown } | undefined)?.kind ?? op)}: expected one of ${Object.keys(paxosOperationNames).join(', ')}`,
        )
    }
  }

  #recordEntryCodec({ entries }: { readonly entries: readonly T[] }): PackedOp[] {
    return entries.length === 0 ? [] : this.#entryCodec.recordingOps()
  }

  #pack(entries: readonly T[], packer: EntryPacker): PackedEntries {
    if (!Array.isArray(entries)) {
      throw new InvalidArgumentError('entries', `Invalid entries ${formatValue(entries)}: expected an array`)
    }
    for (let position = 0; position < entries.length; position++)
      packer.add(this.#entryCodec.encode(entries[position] as T, nameOfEntry, position))
    return packer.finish()
  }

  #encodeSnapshot(snapshot: S): Uint8Array {
    return copyBytes(
      'snapshot',
      this.#snapshotCodec.encode(snapshot, () => 'snapshot'),
    )
  }

  #decodeEntry(index: number, bytes: Uint8Array): T {
    let entry: T
    try {
      entry = this.#entryCodec.decode(bytes)
    } catch (cause) {
      throw this.#engineLog.reportCodecFailure({ index }, `entry ${index} (${bytes.length} bytes)`, cause)
    }
    return checkSynchronous('entryCodec.decode', entry)
  }

  #decodeSnapshot(bytes: Uint8Array): S {
    const actualBytes = bytes.length
    try {
      const snapshot = this.#snapshotCodec.decode(bytes)
      // The engine would conclude that no snapshot is stored.
      if (snapshot === undefined) throw new TypeError('it returned undefined')
      return snapshot
    } catch (cause) {
      throw this.#engineLog.reportCodecFailure({ actualBytes }, `the snapshot (${actualBytes} bytes)`, cause)
    }
  }

  #readMeta<V>(key: string, decode: (bytes: Uint8Array) => V | undefined): V | undefined {
    this.#engineLog.assertReadable()
    return this.#engineLog.readMeta(key, decode)
  }
}

/** Checks the settings before a log is opened, so that an invalid call creates nothing. */
function checkSettings<T, S>(settings: PaxosStorageOptions<T, S>): PaxosStorageOptions<T, S> {
  const { entryCodec, snapshotCodec, strict = true } = settings
  checkBoolean('strict', strict)
  if (entryCodec !== undefined) checkCodec('entryCodec', entryCodec)
  if (snapshotCodec !== undefined) checkCodec('snapshotCodec', snapshotCodec)
  return settings
}

function encodeIndex(index: number): Uint8Array {
  checkIndex('index', index)
  const bytes = new Uint8Array(8)
  writeU64(bytes, 0, index)
  return bytes
}

function decodeIndex(bytes: Uint8Array): number | undefined {
  const index = bytes.length === 8 ? readU64(bytes, 0) : undefined
  return Number.isSafeInteger(index) ? index : undefined
}

const nameOfEntry = (position: number): string => `entries[${position}]`
