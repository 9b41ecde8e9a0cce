/**
 * The persistent state of one Raft node. One directory holds the log and hard state, and its `snapshots`
 * subdirectory holds the snapshots. The log's lock protects both. A group in a shared journal has a
 * directory only for its snapshots and its state.
 */

import type { Codec } from '../../base/codec/index.ts'
import { type FileSystem, Path } from '../../base/files/index.ts'
import {
  type ByteSource,
  checkDirectory,
  checkFields,
  checkObject,
  checkStoreOptions,
  checkSynchronous,
  type DiscardedTail,
  InvalidArgumentError,
  type LogId,
  SnapshotError,
} from '../../base/index.ts'
import {
  buildOnLog,
  checkAssembly,
  checkCodec,
  type LogStore,
  type OpenLogOptions,
  openGroupLog,
  openLog,
  openLogOptionNames,
  type SharedJournal,
  type SharedLogOptions,
  sharedLogOptionNames,
  stateDirectoryIn,
} from '../log/index.ts'
import {
  type CompactOptions,
  checkAttachedMachine,
  copyMeta,
  type InstallSnapshotOptions,
  lateAttachmentError,
  membershipOf,
  planVerifiedRecovery,
  type ReadSnapshotOptions,
  readSignalOf,
  reportRecoveryFailure,
  SnapshotCalls,
  type SnapshotInfo,
  type SnapshotMeta,
  SnapshotStore,
  type UnusableSnapshot,
} from '../snapshots/index.ts'
import { checkEntries, checkHardState, checkLogId } from './check-arguments.ts'
import { RaftCore, type RaftStorageOptions } from './core.ts'
import type { RaftEntry } from './entry.ts'
import { type LeaderSnapshot, planInstallation } from './installation.ts'
import { RaftLog } from './raft-log.ts'
import {
  committedIndex,
  planAppend,
  planInstall,
  type RaftChange,
  type RaftState,
  withCommitIndex,
  withVote,
} from './raft-state.ts'
import { type HardState, type HardStateInput, noLogId } from './records.ts'
import { assertRaftStateIntact, classifySnapshot, toRecoveryLog } from './recovery.ts'

/** Options of {@link RaftStorage.open}. */
export interface OpenRaftStorageOptions<T> extends RaftStorageOptions<T>, OpenLogOptions {}

/** The last argument of a call that opens Raft storage. Unless `T` is bytes, it must have a `codec`. */
export type RaftOptionsArgument<T, Options> = Uint8Array extends T
  ? [options?: Options]
  : [options: Options & { readonly codec: Codec<T> }]

/** The open stores from which a {@link RaftStorage} is assembled. */
export interface RaftStorageDeps {
  readonly log: LogStore
  readonly snapshots: SnapshotStore
}

/** Interface for a state machine that persists its own state. Both methods must be synchronous. */
export interface DurableState {
  /** Returns the last applied entry whose effects would survive a power failure. */
  durableApplied(): LogId
  /** Returns the membership at that entry. Required if it can change, or if a snapshot records one. */
  membership?(): { readonly bytes: Uint8Array } | undefined
}

/** Recovered state from which an engine starts. */
export interface RaftRecovery {
  /**
   * Saved hard state, or `undefined` if there is none. The commit index is raised to at least the purge
   * boundary and {@link applied}.
   */
  readonly hardState: HardState | undefined
  readonly lastLogId: LogId
  readonly purgeBoundary: LogId
  /** Last entry reflected in the snapshot or state machine. Apply the committed entries after it. */
  readonly applied: LogId
  /** Membership at {@link applied}, if the snapshot or state machine recorded one. */
  readonly membership: Uint8Array | undefined
  /** Fully verified snapshot to load before applying entries, or `undefined` if none is needed. */
  readonly snapshot: SnapshotInfo | undefined
  /** Newer snapshots that were skipped as unusable. They remain on disk for the operator to inspect. */
  readonly unusable: readonly UnusableSnapshot[]
  /** The torn write that was discarded when the log was opened, if any. */
  readonly discardedTail: DiscardedTail | undefined
}

/** Changes to save atomically. Omitted fields leave the stored values unchanged. */
export interface RaftSave<T> {
  readonly hardState?: HardStateInput | undefined
  /**
   * Moves the purge boundary to this entry, which a published snapshot or the attached state machine must
   * cover. Later entries are kept if the log contains it, and are otherwise removed. This is the last step of
   * {@link RaftStorage.installSnapshot}, for an engine that transfers its state by other means.
   */
  readonly snapshot?: LogId | undefined
  /** Entries to append. See `RaftLog.appendSync`. */
  readonly entries?: readonly RaftEntry<T>[] | undefined
}

/**
 * Refuses the writes that an applier could not follow. Once stored, they would keep the node from starting.
 */
export interface ApplierChecks {
  checkChange(change: RaftChange<unknown>): void
  /** Called once a checked change is visible. It must not throw. */
  noteChange(change: RaftChange<unknown>): void
  /** @param head The first bytes of the data. */
  checkSnapshot(info: SnapshotInfo, head: Uint8Array): void
}

/** What only the applier of a storage may call. */
export interface ApplierAccess {
  readonly inSnapshotTurn: SnapshotCalls['inTurn']
  /** Returns the newest snapshot that covers the purged entries, without verifying it. */
  coveringSnapshot(): SnapshotInfo | undefined
}

/** The log, hard state and snapshots of one Raft node, or of one group on a node with many. */
export class RaftStorage<T = Uint8Array> {
  readonly log: RaftLog<T>
  readonly snapshots: SnapshotStore
  readonly #core: RaftCore<T>
  readonly #snapshotCalls: SnapshotCalls
  #home: Path | undefined
  #stateMachine: DurableState | undefined
  #applier: ApplierChecks | undefined
  /** The calls of {@link recover} that are running or have succeeded. */
  #recoveries = 0

  /**
   * Takes ownership of an open log store and snapshot store, such as a `MemoryLog` and a
   * `MemorySnapshotStore`. `close()` closes both. The storage uses the log's name, observer and failpoints.
   * So do the snapshots, unless they have their own.
   *
   * @throws {ReplicaMismatchError} If the snapshots belong to another log. Both stores stay open and unchanged.
   * @throws {IdentityMismatchError} If the log belongs to a Paxos node, or is a plain log with entries.
   * @throws {CorruptionError} If its first index disagrees with the stored purge boundary.
   */
  constructor(deps: RaftStorageDeps, ...options: RaftOptionsArgument<T, RaftStorageOptions<T>>)
  constructor(deps: RaftStorageDeps, options: RaftStorageOptions<T> = {}) {
    checkAssembly(deps, options, ['codec'])
    checkObject('deps.snapshots', deps.snapshots, 'a `SnapshotStore`')
    this.#core = new RaftCore(deps.log, options, (state) => this.#coveredIndex(state))
    this.log = new RaftLog(this.#core)
    this.snapshots = deps.snapshots
    this.snapshots.attachLog(deps.log, {
      isCompatible: (snapshot) => classifySnapshot(this.#core.state, snapshot) !== 'incompatible',
      needsSnapshot: () => this.#core.state.boundary.index > (this.#durableApplied()?.index ?? 0),
      purgedIndex: () => this.#core.state.boundary.index,
      checkData: (info, head) => this.#applier?.checkSnapshot(info, head),
      flush: () => this.logStore.flush(),
    })
    this.#snapshotCalls = new SnapshotCalls(this.snapshots, {
      purgedIndex: () => this.#core.state.boundary.index,
      continuesFrom: (snapshot) => classifySnapshot(this.#core.state, snapshot) === 'matching',
      checkIsInLog: (position) => this.#checkIsInLog(position),
      purge: (snapshot) => this.log.purge(snapshot),
      flush: () => this.logStore.flush(),
      durableApplied: () => this.#durableApplied(),
    })
  }

  /**
   * Opens the store in `directory` and holds its lock until `close()`.
   *
   * @throws Any error from `openLog`, the constructor or {@link SnapshotStore.open}. Nothing is left open.
   */
  static open<T = Uint8Array>(
    directory: string,
    ...options: RaftOptionsArgument<T, OpenRaftStorageOptions<T>>
  ): RaftStorage<T>
  static open<T>(directory: string, options: OpenRaftStorageOptions<T> = {}): RaftStorage<T> {
    checkDirectory(directory)
    checkStoreOptions(options, [...openLogOptionNames, 'codec'])
    const { codec, ...logOptions } = options
    if (codec !== undefined) checkCodec('codec', codec)
    // Open the log first, because its lock also protects the snapshots.
    const log = openLog(directory, logOptions)
    return RaftStorage.#build(log, new Path(directory, options.fileSystem), 'node', codec)
  }

  /**
   * Opens the group `name` in a shared journal: its log, and its snapshots in a directory that belongs to that log.
   * Creating a group blocks for one flush, and opening it again needs none. Closing the journal closes the storage
   * too. `removeSharedLog` removes the group with all its files.
   *
   * @param name 1 to 200 letters, digits or any of `_ . : / -`.
   * @throws Any error from `openSharedLog`, the constructor or `SnapshotStore.open`. Nothing is left open.
   */
  static openShared<T = Uint8Array>(
    journal: SharedJournal,
    name: string,
    ...options: RaftOptionsArgument<T, RaftStorageOptions<T> & SharedLogOptions>
  ): RaftStorage<T>
  static openShared<T>(
    journal: SharedJournal,
    name: string,
    options: RaftStorageOptions<T> & SharedLogOptions = {},
  ): RaftStorage<T> {
    checkStoreOptions(options, [...sharedLogOptionNames, 'codec'])
    const { codec, ...logOptions } = options
    if (codec !== undefined) checkCodec('codec', codec)
    let storage: RaftStorage<T> | undefined
    const { log, home } = openGroupLog(journal, name, logOptions, () => storage?.snapshots.close())
    storage = RaftStorage.#build(log, home, 'group', codec)
    return storage
  }

  static #build<T>(
    log: LogStore,
    home: Path,
    owner: 'node' | 'group',
    codec: Codec<T> | undefined,
  ): RaftStorage<T> {
    return buildOnLog(log, 'raft', () => {
      const snapshots = SnapshotStore.openIn(home, owner, log.name)
      // The signatures of the callers have required a codec unless `T` is bytes.
      const storage = new RaftStorage({ log, snapshots }, { codec: codec as Codec<T> })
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

  /** A copy of the saved term, vote and commit index, or `undefined` if none was ever saved. */
  get hardState(): HardState | undefined {
    this.#core.assertReadable()
    const { hardState } = this.#core.state
    return hardState && { ...hardState }
  }

  /**
   * Index and term of an entry up to which the log is durable, and so survives a power failure. A node may
   * acknowledge this entry, or count itself toward the quorum for it.
   *
   * Once all saves have resolved, this is the last entry of the log. While a save is in flight, it can be an
   * earlier entry, even one below the purge boundary.
   */
  get durable(): LogId {
    return this.#core.durable
  }

  /** Log name used in errors and metrics. */
  get name(): string {
    return this.logStore.name
  }

  /** Underlying log store. Do not modify its entries or its `holdfast.raft.*` metadata directly. */
  get logStore(): LogStore {
    return this.#core.log
  }

  /**
   * Registers a state machine that persists its own state, replacing any previous one. Entries that it has
   * durably applied can then be purged without a snapshot.
   *
   * This is for a state that is too large to verify at each start. For any other, prefer `Applier`.
   *
   * @throws {InvalidArgumentError} If the storage has an `Applier`. Also if the first one is attached after
   *   {@link recover}, which has then assumed a state in memory.
   */
  attachStateMachine(stateMachine: DurableState): void {
    this.#assertNoApplier('attach a state machine', 'Use only one of the two')
    checkAttachedMachine(stateMachine)
    if (this.#recoveries > 0 && this.#stateMachine === undefined) throw lateAttachmentError(this.name)
    this.#stateMachine = stateMachine
  }

  /** @internal */
  attachApplier(checks: ApplierChecks): ApplierAccess {
    this.#assertNoApplier('open an Applier', 'Close it, and open the storage again')
    if (this.#stateMachine !== undefined) {
      const message = `Cannot open an Applier: log "${this.name}" has an attached state machine. Use only one of the two`
      throw new InvalidArgumentError('storage', message)
    }
    this.#applier = checks
    this.#core.checkChange = checks.checkChange
    this.#core.noteChange = checks.noteChange
    return {
      inSnapshotTurn: (task, signal) => this.#snapshotCalls.inTurn(task, signal),
      coveringSnapshot: () => this.#coveringSnapshot(this.#core.state),
    }
  }

  #assertNoApplier(action: string, advice: string): void {
    if (this.#applier !== undefined)
      throw new InvalidArgumentError(
        'storage',
        `Cannot ${action}: log "${this.name}" has an Applier. ${advice}`,
      )
  }

  #durableApplied(): LogId | undefined {
    if (this.#stateMachine === undefined) return undefined
    const applied = checkSynchronous('stateMachine.durableApplied', this.#stateMachine.durableApplied())
    checkLogId('stateMachine.durableApplied()', applied)
    return applied
  }

  /**
   * Saves the hard state, the position of a leader's snapshot, and entries in one atomic commit.
   *
   * The changes are visible immediately. They and all earlier writes are durable when the promise resolves.
   * Do not send messages that acknowledge them before then. The flush runs off the event loop and is shared
   * with concurrent saves (group commit).
   *
   * An omitted or lower commit index leaves the saved one unchanged.
   *
   * If a save of entries or of a snapshot is rejected, all writes of entries throw `WriteFailedError` until its
   * promise is awaited. After any rejected save, so does an empty save, and one with `entries` but no new term or vote.
   *
   * @throws {HardStateRegressionError} If the term decreases, or a vote is changed or withdrawn within a
   *   term. Continue from {@link hardState}.
   * @throws {InvalidArgumentError} If the commit index is past the end of the log, or reaches an entry that a
   *   rejected write should have replaced.
   * @throws {InvalidArgumentError} If `snapshot` has a term above the saved one, or conflicts with a
   *   committed entry.
   * @throws {InvalidArgumentError} If the storage has an `Applier`, and the write replaces an entry that it
   *   has been told to apply, or has a command that no applier has encoded.
   * @throws {CompactedError} If `snapshot` is below the purge boundary.
   * @throws {PurgeRefusedError} If nothing covers `snapshot`.
   * @throws The errors of `log.appendSync`.
   */
  save(changes: RaftSave<T>, extra?: never): Promise<void> {
    // An async function would cost another promise, and keep the entries alive until the flush.
    try {
      refuseExtraArgument(extra)
      this.#core.write('save', (state) => this.#planSave(state, changes), 'background', changes)
      return Promise.resolve(this.#core.log.flush(saveLabel))
    } catch (error) {
      return this.#core.undelivered.reject(error, mayMoveEnd(changes))
    }
  }

  /** Saves like {@link save}, but blocks until the changes are durable. */
  saveSync(changes: RaftSave<T>, extra?: never): void {
    refuseExtraArgument(extra)
    this.#core.write('save', (state) => this.#planSave(state, changes), 'blocking', changes)
  }

  #planSave(state: RaftState, changes: RaftSave<T>): RaftChange<T> {
    const change = planSave(state, changes)
    // The engine answers a message after this save, and may then vouch for a term or an entry that was rejected.
    const isEmpty = changes.hardState === undefined && changes.snapshot === undefined
    const [before, after] = [state.hardState, change.state.hardState]
    const storesVote = before?.currentTerm !== after?.currentTerm || before?.votedFor !== after?.votedFor
    if ((isEmpty || changes.entries !== undefined) && !storesVote)
      this.#core.undelivered.checkBarrier(state.log, 'save')
    return change
  }

  /**
   * Checks that the log, snapshots and state machine are consistent, completes any snapshot installation
   * interrupted by a crash, and returns the state to start from.
   *
   * Reads the newest usable snapshot, unless an attached state machine can resume from the log alone.
   *
   * @throws {ReplicaMismatchError} If they conflict or leave a gap. Nothing is modified.
   * @throws {InvalidArgumentError} If snapshots record a membership, but the state machine resumes without one.
   * @throws {ReadFailedError} If a snapshot that the node needs cannot be read. The call can be repeated.
   * @throws {CorruptionError} If the log store has lost a vote or committed entries. Rebuild the node.
   */
  async recover(options: ReadSnapshotOptions = {}): Promise<RaftRecovery> {
    this.#recoveries += 1
    try {
      return await this.#recover(options)
    } catch (error) {
      this.#recoveries -= 1
      throw reportRecoveryFailure(this.logStore, error)
    }
  }

  async #recover(options: ReadSnapshotOptions): Promise<RaftRecovery> {
    readSignalOf(options)?.throwIfAborted()
    assertRaftStateIntact(this.#core.state)
    const stored = this.#durableApplied()
    const log = toRecoveryLog(this.#core.state)
    const { plan, unusable } = await planVerifiedRecovery(log, this.snapshots, stored, options)
    const snapshot = plan.kind === 'restore' ? plan.snapshot : undefined
    const applied = snapshot ?? stored ?? noLogId
    const membership =
      snapshot === undefined ? membershipOf(this.#stateMachine, applied.index, this) : snapshot.membership
    // A higher commit index alone needs no flush, because the next recovery would raise it again.
    const durability = plan.needsInstall ? 'blocking' : 'deferred'
    const change = (state: RaftState): RaftChange<T> => {
      const { state: installed, discardsLog } = plan.needsInstall ? planInstall(state, applied) : { state }
      const committed = Math.max(committedIndex(installed), applied.index)
      return { state: committed === 0 ? installed : withCommitIndex(installed, committed), discardsLog }
    }
    this.#core.write('save_hard_state', change, durability)
    return {
      hardState: this.hardState,
      lastLogId: this.log.lastLogId,
      purgeBoundary: this.log.purgeBoundary,
      applied: { index: applied.index, term: applied.term },
      membership,
      snapshot,
      unusable: unusable.filter(({ id }) => id > (snapshot?.id ?? '')),
      discardedTail: this.logStore.discardedTail,
    }
  }

  /**
   * Purges the log through the previous snapshot, deletes all others, and then writes a snapshot of the local
   * state. The disk thus holds at most two. It never purges beyond `meta.index`. Everything is durable when
   * the promise resolves.
   *
   * Calls of this method and of {@link installSnapshot} run one at a time. Bytes, and an array of them, are copied at
   * once. A stream or an iterator is read when the turn of this call has come, so it needs `options.isPinned`. Do
   * not await the call in the loop that sends heartbeats.
   *
   * @param meta Index and term of the last entry that `data` reflects, and the members at that entry if they
   *   can change.
   * @param data The call closes it. If it fails, its error is thrown and nothing is published.
   * @returns The new snapshot, or `undefined` if an intact snapshot or a purge has already reached
   *   `meta.index`.
   * @throws {SnapshotError} With kind `mismatch` if the log has a different term at that index, or `closed`
   *   after `close()`. If `keepPrevious` is false, with kind `corrupt` if the new snapshot is not read
   *   back intact.
   * @throws {UnavailableError} If the index is past the end of the log.
   * @throws {InvalidArgumentError} If `data` has no chunk. Also if it is a stream or an iterator that is not
   *   declared pinned, was passed to an earlier call, or has lost chunks to another reader. Also if `meta` has no
   *   `membership` although a stored snapshot has one, or if the storage has an `Applier`. Call its `compact` then.
   * @throws {WriteFailedError | ReadFailedError} Unless it is in doubt, the storage remains usable. Try again
   *   later.
   */
  compact(meta: SnapshotMeta, data: ByteSource, options?: CompactOptions): Promise<SnapshotInfo | undefined> {
    return this.#snapshotCalls.compact(() => copyMeta(meta), data, options)
  }

  #checkIsInLog({ index, term }: LogId): void {
    const stored = this.log.term(index)
    this.#core.assertMayBeCommitted('meta.index', index)
    if (stored === term) return
    throw new SnapshotError(
      { snapshot: undefined, kind: 'mismatch' },
      `Cannot create a snapshot of term ${term} at index ${index}: log "${this.name}" has term ` +
        `${stored} there. Use the index and term of the last applied entry`,
    )
  }

  /**
   * Receives a leader's snapshot, and replaces the log with it. It first raises the saved term to that of the
   * snapshot, and makes room as {@link compact} does. The engine must still save the leader's term, which may
   * be higher.
   *
   * Everything is durable when the promise resolves, so the node may then reply. After a crash,
   * {@link recover} finds the old log or the complete snapshot. If the call rejects, do not acknowledge the
   * snapshot: the log is not replaced, unless the storage is poisoned or closed.
   *
   * Calls of this method and of `compact` run one at a time, so abort a stalled transfer through
   * `options.signal`.
   *
   * @param info The metadata of the snapshot on the leader.
   * @param data The call closes it. If it fails, its error is thrown and nothing is published.
   * @returns The snapshot to load into the state. `undefined` if the log already has its last entry, or is
   *   purged past it: keep the state then, and apply the log. `data` has been read to its end in both cases.
   * @throws {SnapshotError} With kind `corrupt` if `data` does not match `info.sha256`, or `closed` after
   *   `close()`. Under an `Applier`, with kind `mismatch` if the position or the membership in `info` is not
   *   that of the data.
   * @throws {InvalidArgumentError} If `info` has no `sha256`, conflicts with a committed entry, or has no
   *   `membership` although a stored snapshot has one. Nothing has changed.
   * @throws {WriteFailedError | ReadFailedError} Unless it is in doubt, the storage remains usable.
   * @see Ongaro 2014, section 5.1
   */
  installSnapshot(
    info: LeaderSnapshot,
    data: ByteSource,
    options?: InstallSnapshotOptions,
  ): Promise<SnapshotInfo | undefined> {
    return this.#snapshotCalls.install(() => planInstallation(this.#core, info), data, options)
  }

  /** Resolves when all earlier writes are durable, including deferred ones. */
  flush(): Promise<void> {
    return this.logStore.flush()
  }

  /** Flushes like {@link flush}, but blocks until the writes are durable. */
  flushSync(): void {
    this.logStore.flushSync()
  }

  /** Flushes the log and closes both stores. Idempotent. */
  close(): void {
    try {
      this.snapshots.close()
    } finally {
      this.logStore.close()
    }
  }

  /**
   * Closes both stores without flushing. Deferred writes are lost, as they would be after SIGKILL. If a write has
   * failed, the lock can remain a little longer, so reopen with backoff on `LogLockedError`.
   */
  abort(): void {
    try {
      this.snapshots.close()
    } finally {
      this.logStore.abort()
    }
  }

  /** Releases the resource at the end of a `using` block. */
  [Symbol.dispose](): void {
    this.close()
  }

  /** Returns an index that is durably covered. If it is below the purge boundary of `state`, it is the highest. */
  #coveredIndex(state: RaftState): number {
    const applied = this.#durableApplied()?.index ?? 0
    // Listing the snapshots costs more than the rest of a purge.
    if (applied >= state.boundary.index) return applied
    const newest = this.#coveringSnapshot(state)
    if (newest !== undefined) this.snapshots.flushSync(newest.id)
    return Math.max(newest?.index ?? 0, applied)
  }

  /**
   * Returns the newest snapshot that covers the entries which `state` has purged.
   * @throws {ReadFailedError} If there is none, but the disk has failed to read one that might.
   */
  #coveringSnapshot(state: RaftState): SnapshotInfo | undefined {
    // Ignore snapshots that are not installed yet, because they may still conflict with the log.
    // `usable()` would judge them by the stored state, but a write may also save a snapshot's term.
    return this.snapshots.findCovering(
      state.boundary.index,
      (snapshot) => classifySnapshot(state, snapshot) === 'matching',
    )
  }
}

const saveLabel = { operation: 'save' }
const saveFields: readonly (keyof RaftSave<unknown>)[] = ['hardState', 'snapshot', 'entries']

function checkSave(changes: unknown): asserts changes is RaftSave<unknown> {
  checkFields('changes', changes, saveFields)
  const { hardState, snapshot, entries } = changes as RaftSave<unknown>
  if (hardState !== undefined) checkHardState(hardState)
  if (snapshot !== undefined) checkLogId('snapshot', snapshot)
  if (entries !== undefined) checkEntries(entries)
}

/** Applies the vote, snapshot, entries and commit index, in that order. */
function planSave<T>(before: RaftState, changes: RaftSave<T>): RaftChange<T> {
  checkSave(changes)
  const { hardState, snapshot, entries = [] } = changes
  const voted = hardState === undefined ? before : withVote(before, hardState)
  const installed: RaftChange<T> = snapshot === undefined ? { state: voted } : planInstall(voted, snapshot)
  const { state, suffix, repeated } = planAppend(installed.state, entries)
  return {
    state: hardState?.commit === undefined ? state : withCommitIndex(state, hardState.commit),
    suffix,
    discardsLog: installed.discardsLog,
    repeated,
  }
}

/** Returns whether `changes`, which may be invalid, could have been meant to do more than save a hard state. */
function mayMoveEnd(changes: RaftSave<unknown>): boolean {
  return Object.entries(Object(changes)).some(
    ([field, value]) => field !== 'hardState' && value !== undefined && Object(value).length !== 0,
  )
}

/** Other Raft logs take the vote and the entries as two arguments. Ignoring one would acknowledge it unwritten. */
function refuseExtraArgument(extra: unknown): void {
  if (extra !== undefined)
    throw new InvalidArgumentError(
      'changes',
      'A save takes one argument: pass { hardState, entries } together',
    )
}
