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
  type ByteSource,
  CompactedError,
  checkBoolean,
  checkDirectory,
  checkFields,
  checkIndex,
  checkObject,
  checkStoreOptions,
  checkSynchronous,
  copyBytes,
  type DiscardedTail,
  type Durability,
  formatValue,
  InvalidArgumentError,
  invalidArgument,
  isThenable,
  type LogId,
  paxosEngineSites,
  ReplicaMismatchError,
  UnavailableError,
  WriteFailedError,
  whenAwaited,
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
  storedEntries,
  writeReserved,
} from '../log/index.ts'
import {
  type CompactOptions,
  checkAttachedMachine,
  describeTermlessLog,
  type Installation,
  type InstallSnapshotOptions,
  type LogTermView,
  membershipOf,
  planRecovery,
  planVerifiedRecovery,
  type ReadSnapshotOptions,
  readSignalOf,
  reportRecoveryFailure,
  SnapshotCalls,
  SnapshotStore,
  type UnusableSnapshot,
} from '../snapshots/index.ts'
import { type Ballot, compareBallots, decodeBallot, encodeBallot } from './ballot.ts'
import { assertPaxosStateIntact, checkOperations, type StoredPaxos } from './check-operations.ts'
import { type Covers, checkCoverage, unknownSnapshotIdx } from './coverage.ts'
import { isDeferred, mayInstallSnapshot, opFields, type PaxosOp } from './operations.ts'
import {
  copyLeaderMeta,
  copyLocalMeta,
  type PaxosLeaderSnapshot,
  type PaxosSnapshotInfo,
  type PaxosSnapshotMeta,
  toPaxosInfo,
  upToOf,
} from './snapshot-files.ts'
import { decodeStopSign, encodeStopSign, type StopSign } from './stop-sign.ts'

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

/** The open stores from which a {@link PaxosStorage} is assembled. */
export interface PaxosStorageDeps {
  readonly log: LogStore
  /** The state machine's snapshot files, if it has any. */
  readonly snapshots?: SnapshotStore | undefined
}

/** Interface for a state machine that persists its own state. Both methods must be synchronous. */
export interface PaxosDurableState {
  /** Returns the number of applied entries whose effects would survive a power failure, without a stop sign. */
  durableApplied(): { readonly upTo: number }
  /** Returns the membership after those entries. Required if it can change, or if a snapshot records one. */
  membership?(): { readonly bytes: Uint8Array } | undefined
}

/** Recovered state from which a node starts. */
export interface PaxosRecovery {
  /** Fully verified snapshot file to load before applying entries, or `undefined` if none is needed. */
  readonly snapshot: PaxosSnapshotInfo | undefined
  /** The index of the first entry that neither the snapshot nor the state machine reflects. */
  readonly replayFrom: number
  /** Membership before {@link replayFrom}, if the snapshot or state machine recorded one. */
  readonly membership: Uint8Array | undefined
  /** Newer snapshots that were skipped as unusable. They remain on disk for the operator to inspect. */
  readonly unusable: readonly UnusableSnapshot[]
  /** The torn write that was discarded when the log was opened, if any. */
  readonly discardedTail: DiscardedTail | undefined
}

export const paxosMetaKeys = {
  promise: 'holdfast.paxos.promise',
  acceptedRound: 'holdfast.paxos.accepted_round',
  decidedIdx: 'holdfast.paxos.decided_idx',
  snapshot: 'holdfast.paxos.snapshot',
  snapshotIdx: 'holdfast.paxos.snapshot_idx',
  stopsign: 'holdfast.paxos.stopsign',
  entryCodec: 'holdfast.paxos.entry_codec',
  snapshotCodec: 'holdfast.paxos.snapshot_codec',
} as const

const settingNames = ['entryCodec', 'snapshotCodec', 'strict', 'allowUncoveredTrims']

/** What a write has thrown, which may be any value. */
interface Failure {
  readonly error: unknown
}

interface Batch {
  hasWritten?: true
  /** The error of its first failed write. */
  failure?: Failure
  /** Resolves when the caller of a failed batch has begun to wait for it. */
  awaited?: Promise<void>
}

/**
 * The persistent state of a node of Multi-Paxos with one ballot for its whole log, such as OmniPaxos: entries of
 * type `T`, ballots, and either snapshot files or a snapshot of type `S`.
 *
 * Writes marked as deferred are visible immediately and durable after the next commit or flush. A failed
 * write changes nothing, unless its error is marked `inDoubt`. Methods may throw:
 * - `InvalidArgumentError` if a write would break an invariant of Paxos, for example by lowering the promise or by
 *   replacing a decided entry. `docs/paxos.md` lists the invariants. They are not checked if `strict` is false.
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
  readonly #log: LabeledLog
  readonly #engineLog: EngineLog
  readonly #entryCodec: StoredCodec<T>
  readonly #snapshotCodec: StoredCodec<S>
  readonly #isStrict: boolean
  readonly #snapshots: SnapshotStore | undefined
  readonly #covers: Covers
  #snapshotCalls: SnapshotCalls | undefined
  #stateMachine: PaxosDurableState | undefined
  #home: Path | undefined
  /** The running `batch()` callback. */
  #batch: Batch | undefined
  /** The failure of a batch whose rejection has not reached its caller yet. */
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
      allowUncoveredTrims = false,
    } = checkSettings(options)
    this.#log = log
    this.#engineLog = new EngineLog(log, 'paxos', paxosEngineSites)
    this.#entryCodec = new StoredCodec(log, paxosMetaKeys.entryCodec, 'entryCodec', entryCodec)
    this.#snapshotCodec = new StoredCodec(log, paxosMetaKeys.snapshotCodec, 'snapshotCodec', snapshotCodec)
    this.#isStrict = strict
    this.#snapshots = snapshots
    this.#covers = { snapshots, allowUncoveredTrims, durableUpTo: () => this.#durableApplied()?.index }
    if (snapshots === undefined) return
    checkObject('deps.snapshots', snapshots, 'a `SnapshotStore`')
    snapshots.attachLog(log, {
      isCompatible: (snapshot) => this.#view().contains(snapshot),
      needsSnapshot: () => this.#firstReadableIndex() > (this.#durableApplied()?.index ?? 0),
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
    const { entryCodec, snapshotCodec, strict, allowUncoveredTrims, ...logOptions } = options
    const settings = checkSettings({ entryCodec, snapshotCodec, strict, allowUncoveredTrims })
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
    const { entryCodec, snapshotCodec, strict, allowUncoveredTrims, ...logOptions } = options
    const settings = checkSettings({ entryCodec, snapshotCodec, strict, allowUncoveredTrims })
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
   * The state machine's snapshot files. Unrelated to {@link setSnapshot}. The `index` of a file is the number of
   * entries that it covers, which the calls of this class name `upTo`.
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

  /**
   * Registers a state machine that persists its own state, replacing any previous one. Entries that it has
   * durably applied can then be trimmed without a snapshot. Call this before {@link recover}, which otherwise
   * assumes an in-memory state machine that is restored from a snapshot.
   */
  attachStateMachine(stateMachine: PaxosDurableState): void {
    checkAttachedMachine(stateMachine)
    this.#stateMachine = stateMachine
  }

  /**
   * Checks that the log, the snapshot files and the attached state machine are consistent, and returns the state
   * to start from. A crash can lose the decided index, so the call raises it to `replayFrom`.
   *
   * It reads the newest usable snapshot, unless an attached state machine can resume from the log alone. It
   * never finishes an interrupted {@link installSnapshot}, because a snapshot file has no ballot to promise.
   *
   * @throws {ReplicaMismatchError} With kind `gap` if the log begins beyond all that the node can restore, or
   *   `ahead` if the state machine is beyond the end of the log. Nothing is modified.
   * @throws {InvalidArgumentError} If only the snapshot of {@link setSnapshot} could close the gap. Also if
   *   snapshots record a membership, but the state machine resumes without one.
   * @throws {ReadFailedError} If a snapshot that the node needs cannot be read. The call can be repeated.
   * @throws {CorruptionError} If the log store has lost a promise or decided entries. Rebuild the node.
   */
  async recover(options: ReadSnapshotOptions = {}): Promise<PaxosRecovery> {
    try {
      return await this.#recover(options)
    } catch (error) {
      throw reportRecoveryFailure(this.#log, error)
    }
  }

  async #recover(options: ReadSnapshotOptions): Promise<PaxosRecovery> {
    readSignalOf(options)?.throwIfAborted()
    if (this.#isStrict) assertPaxosStateIntact(this.#stored())
    const applied = this.#durableApplied()
    const { plan, unusable } = await this.#planRecovery(applied, options)
    const snapshot = plan.kind === 'restore' ? plan.snapshot : undefined
    const replayFrom = (snapshot ?? applied)?.index ?? 0
    const membership =
      snapshot === undefined
        ? membershipOf(this.#stateMachine, replayFrom, { name: this.name, snapshots: this.#snapshots })
        : snapshot.membership
    // This needs no flush, because the next recovery would raise the index again.
    if (replayFrom > this.getDecidedIdx()) this.setDecidedIdx(replayFrom)
    return {
      snapshot: snapshot && toPaxosInfo(snapshot),
      replayFrom,
      membership,
      unusable: unusable.filter(({ id }) => id > (snapshot?.id ?? '')),
      discardedTail: this.#log.discardedTail,
    }
  }

  async #planRecovery(applied: LogId | undefined, options: ReadSnapshotOptions) {
    const log = { kind: 'storage', view: this.#view(), canInstall: () => false } as const
    try {
      if (this.#snapshots === undefined)
        return { plan: planRecovery(log, { candidates: [] }, applied), unusable: [] }
      return await planVerifiedRecovery(log, this.#snapshots, applied, options)
    } catch (error) {
      // The error of a gap advises rebuilding the node, which is wrong while the log has a snapshot of its own.
      const isGap = error instanceof ReplicaMismatchError && error.kind === 'gap' && error.cause === undefined
      if (!isGap || !this.hasCurrentSnapshot) throw error
      const message =
        `Cannot recover log "${this.name}" from a snapshot file: its snapshot was stored with setSnapshot(). ` +
        'Restore getSnapshot() yourself, and replay the entries from getCompactedIdx() on'
      throw new InvalidArgumentError('snapshot', message)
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
  async compact(
    meta: PaxosSnapshotMeta,
    data: ByteSource,
    options?: CompactOptions,
  ): Promise<PaxosSnapshotInfo | undefined> {
    const written = await this.#calls().compact(() => copyLocalMeta(meta), data, options)
    return written && toPaxosInfo(written)
  }

  /**
   * Returns the snapshot file to send to a node that needs trimmed entries: the newest one from which the log
   * continues, and which is not known to be corrupt. If there is none, it returns `undefined`. Compact then.
   *
   * @throws {ReadFailedError} If the disk has failed to read the only such snapshot. The call can be repeated.
   * @throws {InvalidArgumentError} If the storage has no {@link snapshots}.
   */
  newestSnapshot(): PaxosSnapshotInfo | undefined {
    const { purgeBoundary, contains } = this.#view()
    const newest = this.snapshots.findCovering(purgeBoundary.index, contains)
    if (newest !== undefined) this.snapshots.flushSync(newest.id)
    return newest && toPaxosInfo(newest)
  }

  /**
   * Receives a leader's snapshot file, and makes the log start after it. It first makes room as {@link compact}
   * does. After the transfer, one write raises the promise to `info.ballot` if it is lower, and moves the decided
   * index, the compacted index and the start of the log to `info.upTo`. Accepted entries from there on are kept.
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
  async installSnapshot(
    info: PaxosLeaderSnapshot,
    data: ByteSource,
    options?: InstallSnapshotOptions,
  ): Promise<PaxosSnapshotInfo | undefined> {
    const installed = await this.#calls().install(() => this.#planInstallation(info), data, options)
    return installed && toPaxosInfo(installed)
  }

  #planInstallation(info: PaxosLeaderSnapshot): Installation {
    const { meta, ballot } = copyLeaderMeta(info)
    const { index } = meta
    // The promise and the log can change during the transfer, so each step plans the write again.
    const plan = (): PaxosOp<T, S>[] => {
      // A candidate takes over the highest decided index that it hears of. If its ballot were below the one that
      // has decided these entries, it could apply that index to another log.
      const promised = this.getPromise()
      const promise = promised !== undefined && compareBallots(promised, ballot) > 0 ? promised : ballot
      const ops: PaxosOp<T, S>[] = [
        { kind: 'setPromise', ballot: promise },
        { kind: 'setDecidedIdx', index: Math.max(index, this.getDecidedIdx()) },
        ...trimTo(index),
      ]
      // A stop sign has no index of its own. If it stayed, it would move to the new end of the log.
      if (index > this.nextIndex && this.getStopsign() !== undefined)
        ops.push({ kind: 'setStopsign', stopsign: undefined })
      return ops
    }
    return {
      meta,
      isNeeded: () => index > Math.max(this.#view().committedIndex, this.getCompactedIdx()),
      check: () => {
        if (this.#isStrict) checkOperations(this.#stored(), plan())
      },
      commit: async () => {
        this.#useUpSnapshot()
        this.#write(paxosAtomicWriteName, plan(), 'background')
        await this.#log.flush({ operation: paxosAtomicWriteName })
      },
    }
  }

  #calls(): SnapshotCalls {
    this.#snapshotCalls ??= new SnapshotCalls(this.snapshots, {
      purgedIndex: () => this.#firstReadableIndex(),
      continuesFrom: (snapshot) => this.#view().contains(snapshot),
      checkIsInLog: ({ index }) => this.#checkIsDecided(index),
      purge: ({ index }) => this.#trimTo(index),
      flush: () => this.#log.flush(),
      durableApplied: () => this.#durableApplied(),
    })
    return this.#snapshotCalls
  }

  /**
   * Call it before a trim that a snapshot file covers. A snapshot of {@link setSnapshot} gets its index from
   * the next trim (see `coverage.ts`), and would then seem to cover as much as the file. An empty trim fixes
   * its index first.
   */
  #useUpSnapshot(): void {
    if (this.#isStrict && this.#snapshotIdx() === unknownSnapshotIdx) this.trim(0)
  }

  #trimTo(index: number): void {
    const { firstIndex, compactedIndex } = this.#log
    if (index <= Math.min(firstIndex, compactedIndex)) return
    this.#useUpSnapshot()
    if (index > compactedIndex) this.writeAtomically(trimTo(index))
    else this.trim(index)
  }

  #checkIsDecided(upTo: number): void {
    const { name, lastIndex: length, committedIndex } = this.#view()
    if (upTo <= committedIndex) return
    const action = `Cannot create a snapshot of the first ${upTo} entries of log "${name}"`
    if (upTo > length)
      throw new UnavailableError(
        { index: upTo - 1, lastIndex: length - 1 },
        `${action}: it has only ${length}. Pass the number of applied entries, without a stop sign`,
      )
    throw new InvalidArgumentError(
      'meta.upTo',
      `${action}: only ${committedIndex} are decided. Call setDecidedIdx() before you apply an entry`,
    )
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
    return this.#readMeta(paxosMetaKeys.promise, decodeBallot)
  }

  /** Stores the round in which entries were last accepted. Durable on return. */
  setAcceptedRound(ballot: Ballot, extra?: never): void {
    this.#refuseExtra('setAcceptedRound(ballot)', extra)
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

  /**
   * Returns the entries in `[from, to)`. If `strict` is false, it returns an empty array in place of these errors.
   *
   * @throws {CompactedError} If some of them are trimmed, or a leader's snapshot has replaced them.
   * @throws {UnavailableError} If `to` is greater than {@link nextIndex}.
   * @throws {InvalidArgumentError} If `from` is greater than `to`.
   */
  getEntries(from: number, to: number): T[] {
    this.#engineLog.assertReadable(from)
    const stored = this.#readOrNothing(from, to)
    if (this.#isStrict) this.#checkRead(from, to, stored.length)
    return stored.map((bytes, offset) => this.#decodeEntry(from + offset, bytes))
  }

  #readOrNothing(from: number, to: number): Uint8Array[] {
    try {
      return this.#log.read(from, to)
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
    if (this.#isStrict) checkIndex('from', from)
    this.#engineLog.assertReadable(from)
    const entries = Array.from(storedEntries(this.#log, from), ({ index, value }) =>
      this.#decodeEntry(index, value),
    )
    if (this.#isStrict && from < this.nextIndex) this.#checkRead(from, this.nextIndex, entries.length)
    return entries
  }

  /** Throws unless the `count` entries that a read has found are all of `[from, to)`. */
  #checkRead(from: number, to: number, count: number): void {
    const { name, firstIndex, compactedIndex, nextIndex } = this.#log
    if (from > to)
      throw new InvalidArgumentError(
        'from',
        `Invalid range [${from}, ${to}): from must not be greater than to`,
      )
    const isCompacted = from < Math.max(firstIndex, compactedIndex) && from < this.#firstReadableIndex()
    if (!isCompacted && to <= nextIndex && count === to - from) return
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
   * @throws {CompactedError} If the log has been trimmed beyond that snapshot, because a snapshot file or the
   *   attached state machine has taken its place. Not with `allowUncoveredTrims`, or if `strict` is false.
   */
  getSnapshot(): S | undefined {
    const bytes = this.#readMeta(paxosMetaKeys.snapshot, (stored) => stored)
    if (bytes === undefined) return undefined
    if (!this.#isStrict || this.#covers.allowUncoveredTrims || this.hasCurrentSnapshot)
      return checkSynchronous('snapshotCodec.decode', this.#decodeSnapshot(bytes))
    const { name, firstIndex, compactedIndex } = this.#log
    const index = this.#snapshotIdx() ?? 0
    throw new CompactedError(
      { index, firstIndex, compactedIndex },
      `Cannot use the snapshot of setSnapshot() in log "${name}": it covers ${index} entries, but the log begins at index ${firstIndex}. ` +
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
   * index of a rejected one. Until the batch has rejected and is awaited, so do all other writes except
   * `setPromise`. A batch without writes then rejects too, because its engine may answer for the rejected write.
   *
   * @param work Synchronous callback in which the engine handles messages and proposals.
   * @returns The result of `work`, once the writes are durable.
   * @throws The error of the first failed write, or else the error thrown by `work`. The writes before it
   *   are not undone. Discard the engine instance and start a new one from this store.
   */
  batch<R>(work: () => R): Promise<R> {
    const batch = this.#batch ?? {}
    const outcome = this.#runBatch(batch, work)
    if (batch.failure !== undefined) batch.awaited = whenAwaited(outcome)
    return outcome
  }

  async #runBatch<R>(batch: Batch, work: () => R): Promise<R> {
    const refuse = (message: string) =>
      this.#engineLog.reportRejection('batch', new InvalidArgumentError('work', message))
    if (typeof work !== 'function')
      throw refuse(`Invalid batch callback ${formatValue(work)}: expected a function`)
    const outer = this.#batch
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
        if (outer === undefined)
          void batch.awaited?.then(() => {
            if (batch.failure === this.#undeliveredFailure) this.#undeliveredFailure = undefined
          })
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

  /**
   * Without a type check, `appendEntry(...entries)` would store only one entry, and `setSnapshot(index, state)`
   * would store the index in place of the state.
   */
  #refuseExtra(signature: string, extra: unknown): void {
    if (extra === undefined || !this.#isStrict) return
    const message = `Invalid second argument ${formatValue(extra)}: ${signature} takes only one, and would ignore it`
    throw this.#failBatch(new InvalidArgumentError('extra', message))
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

  /** @param commit How the write becomes durable, unless all of its operations are deferred. */
  #write(
    operation: string,
    ops: readonly PaxosOp<T, S>[],
    commit: Durability = this.#batch === undefined ? 'blocking' : 'background',
  ): void {
    const batch = this.#batch
    // A promise is the only write that does not depend on the earlier ones.
    const failure =
      batch?.failure ?? (ops.every((op) => op?.kind === 'setPromise') ? undefined : this.#undeliveredFailure)
    if (failure !== undefined) {
      if (batch !== undefined) batch.failure = failure
      throw failure.error
    }
    const durability = ops.every(isDeferred) ? 'deferred' : commit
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
      return logOps.concat(this.#recordSnapshotIdx(ops, this.#isStrict ? this.#check(ops) : undefined))
    } catch (error) {
      throw this.#engineLog.reportRejection(operation, error)
    }
  }

  /** Throws unless `ops` keep the invariants. Returns the result of {@link checkCoverage}. */
  #check(ops: readonly PaxosOp<T, S>[]): number | undefined {
    const stored = this.#stored()
    return checkCoverage(stored, ops, checkOperations(stored, ops), this.#covers)
  }

  #recordSnapshotIdx(ops: readonly PaxosOp<T, S>[], index: number | undefined): PackedOp[] {
    const key = paxosMetaKeys.snapshotIdx
    if (index !== undefined) return [writeReserved(key, encodeIndex(index))]
    const has = (kind: PaxosOp<T, S>['kind']): boolean => ops.some((op) => op.kind === kind)
    // No index is recorded by this write, so delete a record that it makes wrong. That is the case if it
    // replaces or clears the snapshot. It is also the case if the record says that no compaction has used the
    // snapshot yet, and this write is such a compaction, for which a storage without `strict` computes no
    // index.
    const isOutdated = has('setSnapshot')
      ? this.#log.getMeta(key) !== undefined
      : !this.#isStrict &&
        (has('trim') || has('setCompactedIdx')) &&
        this.#recordedSnapshotIdx() === unknownSnapshotIdx
    return isOutdated ? [writeReserved(key, undefined)] : []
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
      snapshotIdx: () => this.#snapshotIdx(),
      conflictsWith: (from, entries) =>
        entries.some((entry, position) => {
          const stored = this.#log.get(from + position)
          return (
            stored !== undefined &&
            !this.#entryCodec.isSameValue(stored, this.#entryCodec.encode(entry as T, nameOfEntry, position))
          )
        }),
    }
  }

  #recordedSnapshotIdx(): number | undefined {
    return this.#engineLog.readMeta(paxosMetaKeys.snapshotIdx, decodeIndex)
  }

  #snapshotIdx(): number | undefined {
    const recorded = this.#recordedSnapshotIdx()
    if (recorded !== undefined || this.#log.getMeta(paxosMetaKeys.snapshot) === undefined) return recorded
    // A storage without `strict` records no index. Its snapshot is known to cover only what is compacted.
    return Math.max(this.#log.firstIndex, this.#log.compactedIndex) || unknownSnapshotIdx
  }

  /**
   * Whether the snapshot of {@link setSnapshot} covers all trimmed entries.
   * @internal
   */
  get hasCurrentSnapshot(): boolean {
    return (this.#snapshotIdx() ?? -1) >= this.#log.firstIndex
  }

  /**
   * Entries below the compacted index stay readable until they are trimmed. But if that index has passed the
   * decided index or the end of the log, it came with a leader's snapshot, and they may not be the decided ones.
   */
  #firstReadableIndex(): number {
    const { firstIndex, compactedIndex } = this.#log
    if (!this.#isStrict || compactedIndex <= firstIndex) return firstIndex
    const isReplaced =
      compactedIndex > this.getDecidedIdx() || this.#log.get(compactedIndex - 1) === undefined
    return isReplaced ? compactedIndex : firstIndex
  }

  #view(): LogTermView & { readonly committedIndex: number } {
    const { name, nextIndex } = this.#log
    return describeTermlessLog(
      { name, firstIndex: this.#firstReadableIndex(), nextIndex },
      this.getDecidedIdx(),
    )
  }

  /** Returns the position of the attached state machine as a snapshot file would record it. */
  #durableApplied(): LogId | undefined {
    if (this.#stateMachine === undefined) return undefined
    const applied = checkSynchronous('stateMachine.durableApplied', this.#stateMachine.durableApplied())
    return { index: upToOf('stateMachine.durableApplied()', applied), term: 0 }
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
      // `getSnapshot` returns `undefined` if no snapshot is stored, so the engine would take this for none.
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
  const { entryCodec, snapshotCodec, strict = true, allowUncoveredTrims = false } = settings
  checkBoolean('strict', strict)
  checkBoolean('allowUncoveredTrims', allowUncoveredTrims)
  if (entryCodec !== undefined) checkCodec('entryCodec', entryCodec)
  if (snapshotCodec !== undefined) checkCodec('snapshotCodec', snapshotCodec)
  return settings
}

function trimTo(index: number): PaxosOp<never, never>[] {
  return [
    { kind: 'setCompactedIdx', index },
    { kind: 'trim', upTo: index },
  ]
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
