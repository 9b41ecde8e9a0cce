/**
 * Keeps a state machine at a position of a Raft or Paxos log. It has no files or timers, and starts nothing by
 * itself.
 *
 * Every start continues from the newest snapshot, as if the state were in memory. The entries that a machine
 * on disk already contains are only counted, for their time and revision. So the engine sees each `config`
 * entry after the snapshot again, and the machine does not have to store the members.
 */
import { type Codec, createTransientCborCodec } from '../base/codec/index.ts'
import {
  ClosedError,
  CorruptionError,
  checkBytes,
  checkIndex,
  checkOptions,
  checkSynchronous,
  HoldfastError,
  InvalidArgumentError,
  invalidArgument,
  isReadLater,
  type LogId,
  Mutex,
  messageOf,
  ReplicaMismatchError,
  reportFailure,
  reportOpenFailure,
  SourceReader,
  TimeSlice,
} from '../base/index.ts'
import { Acceptor, type PaxosRecovery } from '../storage/paxos/index.ts'
import {
  checkLogId,
  maxEntryDataBytes,
  type RaftEntry,
  type RaftRecovery,
  RaftStorage,
} from '../storage/raft/index.ts'
import type { SnapshotInfo } from '../storage/snapshots/index.ts'
import {
  type AppliedLog,
  attachToAcceptor,
  attachToRaft,
  hasCommand,
  type LogWatcher,
} from './applied-log.ts'
import {
  type ApplierCompactOptions,
  type ApplierOptions,
  checkMachine,
  checkResults,
  copyCompactOptions,
  minCompactionBytesOf,
} from './applier-arguments.ts'
import { ApplierClock } from './applier-clock.ts'
import {
  decodeSnapshotHeader,
  encodeSnapshotHeader,
  entryHeaderBytes,
  Proposals,
  peekEntryTime,
  readEntryTime,
  snapshotHeaderBytes,
} from './applier-format.ts'
import { CompactionSchedule, entryCostBytes, type Progress } from './compaction-schedule.ts'
import { assertMachineUnused, claimMachine, markMachineUsed } from './machine-claims.ts'
import { restoreMachine } from './restore-machine.ts'
import type {
  CommittedCommand,
  MachineDisk,
  MachineSnapshot,
  Position,
  StateMachine,
} from './state-machine.ts'

/** Result of {@link Applier.open}. */
export interface OpenedApplier<C, R> {
  readonly applier: Applier<C, R>
  /**
   * What the engine starts from. Its `snapshot` is already restored. Its `applied` and `membership` are those
   * of that snapshot, so the engine goes through the `config` entries after it again.
   */
  readonly recovery: RaftRecovery
}

/** The applier of an `Acceptor`. Its `apply` takes no argument. */
export type PaxosApplier<C, R> = Applier<C, R, void>

/** Result of {@link Applier.open} for an `Acceptor`. */
export interface OpenedPaxosApplier<C, R> {
  readonly applier: PaxosApplier<C, R>
  /** What the recovery has found. Its `snapshot` is already restored. */
  readonly recovery: Pick<PaxosRecovery, 'snapshot' | 'unusable' | 'discardedTail'>
}

/** Options of {@link Applier.encode}. */
export interface EncodeOptions {
  /** The time of the command, as an integer number of milliseconds. Default: {@link Applier.now}. */
  readonly time?: number | undefined
}

/** Result of {@link Applier.encode}. */
export interface EncodedCommand {
  /** Identifies the result. It differs from every other ID, also on other nodes and after a restart. */
  readonly id: string
  /** The data of a `command` entry, for the engine to propose. */
  readonly data: Uint8Array
}

/** The result of a command, with the position of its entry. */
export interface AppliedCommand<R> extends LogId {
  /** The ID that {@link Applier.encode} has returned. */
  readonly id: string
  readonly result: R
}

/**
 * Applies the log of a `RaftStorage` or an `Acceptor` to a {@link StateMachine}, and takes and restores its
 * snapshots. It never overlaps two calls of the machine. `C` is the type of a command, and `R` that of its result.
 *
 * Under Paxos, every term is 0, and an index counts entries: the entry `i` of the acceptor has the index `i + 1`.
 */
export class Applier<C, R, Committed = LogId> {
  readonly #storage: RaftStorage | Acceptor
  readonly #log: AppliedLog
  readonly #machine: StateMachine<C, R>
  readonly #releaseMachine: () => void
  readonly #codec: Codec<C>
  readonly #proposals = new Proposals()
  readonly #clock = new ApplierClock()
  readonly #turns = new Mutex()
  readonly #schedule: CompactionSchedule
  #runningCompactions = 0
  /** See {@link Progress.logBytes}. */
  #logBytes = 0
  #at: Position = { index: 0, term: 0, time: 0, revision: 0, version: 1 }
  /** The index of the last `config` entry up to `#at`, or 0. */
  #configIndex = 0
  /** The highest index that `apply` has accepted. */
  #committedIndex = 0
  #isDiskOpen = false
  #closing: Promise<void> | undefined
  /** The error with which all further calls fail. */
  #stopped: { readonly error: unknown } | undefined

  private constructor(
    storage: RaftStorage | Acceptor,
    machine: StateMachine<C, R>,
    minCompactionBytes: number,
  ) {
    this.#storage = storage
    this.#schedule = new CompactionSchedule(minCompactionBytes)
    this.#releaseMachine = claimMachine(machine, 'Applier')
    try {
      const watcher: LogWatcher = {
        onSaved: (from, entries) => this.#noteChange(from, entries),
        onInstalled: (index) => this.#clock.noteInstalled(index),
      }
      this.#log =
        storage instanceof Acceptor ? attachToAcceptor(storage, watcher) : attachToRaft(storage, watcher)
    } catch (error) {
      this.#releaseMachine()
      throw error
    }
    this.#machine = machine
    this.#codec = machine.codec ?? createTransientCborCodec()
  }

  /** Opens the applier of a Paxos node, as under Raft. The acceptor takes no write until the call has resolved. */
  static open<C, R>(
    acceptor: Acceptor,
    machine: StateMachine<C, R>,
    options?: ApplierOptions,
  ): Promise<OpenedPaxosApplier<C, R>>
  /**
   * Opens `machine`, recovers `storage`, and restores the newest intact snapshot unless the machine already
   * contains it. That snapshot is read and verified in either case. The applier takes ownership of both
   * arguments, and closes them if it fails to open.
   *
   * @param storage Opened without a `codec`. From now on, it refuses the commands and snapshots that no
   *   applier has made.
   * @param machine One in memory must be new. One on disk must not be open.
   * @throws {ReplicaMismatchError} If the machine has applied an entry that the log does not have.
   * @throws {InvalidArgumentError} If an argument has the wrong type, or already has an owner. Nothing is
   *   closed then.
   * @throws Any error of `RaftStorage.recover`, or of the machine's `disk.open` or `restore`.
   */
  static open<C, R>(
    storage: RaftStorage,
    machine: StateMachine<C, R>,
    options?: ApplierOptions,
  ): Promise<OpenedApplier<C, R>>
  static async open<C, R>(
    storage: RaftStorage | Acceptor,
    machine: StateMachine<C, R>,
    options: ApplierOptions = {},
  ): Promise<unknown> {
    if (!(storage instanceof RaftStorage || storage instanceof Acceptor))
      throw invalidArgument('storage', 'a RaftStorage or an Acceptor', storage)
    checkMachine(machine)
    const applier = new Applier(storage, machine, minCompactionBytesOf(options))
    try {
      return { applier, recovery: await applier.#recover() }
    } catch (error) {
      await applier.close().catch(() => undefined)
      throw error
    }
  }

  /** The position of the machine. After a restart, a machine on disk can be ahead of `recovery.applied`. */
  get applied(): Position {
    return { ...this.#at }
  }

  /**
   * Returns the time that {@link encode} gives a command, in milliseconds. On the leader, propose a command when it
   * reaches the machine's `nextDeadline()`.
   *
   * It is `Date.now()`, unless that is behind the time in the log. It then runs on from the log's newest time by a
   * monotonic clock. It counts anew at a start, and whenever an entry of another applier is saved, so it can go
   * back. Counting anew can lengthen a TTL, but does not shorten one. The time in an installed snapshot counts once
   * {@link apply} has restored it.
   */
  now(): number {
    return this.#clock.now()
  }

  /**
   * Turns a command into the data of an entry, with the time of {@link now} and a new ID. Nothing is deduplicated:
   * data that the engine commits twice is applied twice.
   *
   * @throws {InvalidArgumentError} If the machine's codec cannot encode the command and decode it again, or
   *   if it is too large for an entry. Reject the proposal then. Once committed, such a command would stop
   *   every replica.
   */
  encode(command: C, options: EncodeOptions = {}): EncodedCommand {
    checkOptions(options, ['time'])
    const { time = this.now() } = options
    checkIndex('time', time)
    if (command === undefined) throw invalidArgument('command', 'a value', command)
    try {
      const bytes = checkSynchronous('codec.encode', this.#codec.encode(command))
      checkBytes('codec.encode()', bytes)
      if (entryHeaderBytes + bytes.length > maxEntryDataBytes)
        throw new RangeError(
          `it has ${bytes.length} bytes, expected at most ${maxEntryDataBytes - entryHeaderBytes}`,
        )
      const encoded = this.#proposals.encode(time, bytes)
      // A decoder owns its input, and gets a plain Uint8Array from the log too.
      checkSynchronous('codec.decode', this.#codec.decode(new Uint8Array(bytes)))
      return encoded
    } catch (cause) {
      if (cause instanceof HoldfastError) throw cause
      throw new InvalidArgumentError('command', `Cannot encode the command: ${messageOf(cause)}`, { cause })
    }
  }

  /**
   * Brings the machine to a committed entry. It reads the entries from the log, once they are durable there.
   * If `installSnapshot` has replaced them, it restores that snapshot first. For an entry that the machine
   * has reached, it does nothing. Calls take effect in call order. Entries of the kinds `noop` and `config`,
   * and commands without data, only advance the position.
   *
   * It waits while a snapshot that is not pinned is written, so do not await it in the loop that sends heartbeats.
   *
   * @param committed The index and term of the entry. It must have been passed to `save`, or be covered by a
   *   snapshot. Under Paxos there is no argument, and the call applies all that the acceptor knows to be decided.
   * @returns The results of the commands that this applier has encoded, in log order. A command that reaches
   *   the machine within a snapshot has no result.
   * @throws {InvalidArgumentError} If the log does not have `committed`. Nothing is applied, and the applier
   *   stays usable.
   * @throws Any error of the log, the codec or the machine. All further calls then fail with it. Close the
   *   applier, and open the node again.
   */
  async apply(committed: Committed): Promise<AppliedCommand<R>[]> {
    const { index, term } = this.#log.targetOf(committed)
    return await this.#inTurn(async () => {
      this.#checkIsSaved({ index, term })
      this.#log.markCommitted(index)
      this.#committedIndex = Math.max(this.#committedIndex, index)
      try {
        return await this.#advanceTo(index)
      } catch (error) {
        throw this.#stop(error)
      }
    })
  }

  /**
   * Returns whether to call {@link compact} now. Ask after each {@link apply}. A compaction is due when the
   * applied entries after the last snapshot are at least as large as that snapshot, and as `minCompactionBytes`.
   * Each entry counts as its data plus 64 bytes. It is also due when those entries span 100 terms.
   *
   * It is false while a compaction runs. After one that has failed or was aborted, it is false until another
   * `minCompactionBytes` or 100 terms have been applied.
   */
  isCompactionDue(): boolean {
    return !this.#stopped && this.#runningCompactions === 0 && this.#schedule.isDue(this.#progress)
  }

  /**
   * Captures the machine, and writes that snapshot as `RaftStorage.compact` does. It first waits for any
   * other compaction or installation, so the snapshot includes at least the calls of {@link apply} so far.
   * Later entries are applied while it is written if its data is bytes or an array, or if it has `isPinned`.
   *
   * @returns The new snapshot, or `undefined` if a snapshot has already reached that position.
   * @throws {InvalidArgumentError} If `membership` is missing, or if a `config` entry lies between its index
   *   and the captured position. Also if the entry at its index is not saved yet, or is not applied yet and leaves
   *   the log while the call waits.
   * @throws Any error of `RaftStorage.compact`, or of the machine's `snapshot`. The applier stays usable.
   */
  async compact(options: ApplierCompactOptions = {}): Promise<SnapshotInfo | undefined> {
    this.#runningCompactions += 1
    try {
      return await this.#compact(options)
    } catch (error) {
      this.#schedule.noteFailure(this.#progress)
      throw error
    } finally {
      this.#runningCompactions -= 1
    }
  }

  async #compact(options: ApplierCompactOptions): Promise<SnapshotInfo | undefined> {
    const { snapshots } = this.#storage
    const copy = snapshots.checkWrite(() => copyCompactOptions(options))
    const uncommitted = snapshots.checkWrite(() => this.#uncommittedEntryOf(copy.membership))
    // Installing a snapshot leads to a restore, which must not happen while an image of the machine is open.
    // Compactions and installations take turns, so capture the image within this compaction's turn.
    return await this.#log.inSnapshotTurn(async (compact) => {
      const { written } = await this.#inTurn(async () => {
        if (this.#awaitsRestore) {
          this.#schedule.noteSnapshot(this.#progress)
          return {}
        }
        const image = await this.#capture(copy.membership, uncommitted)
        const written = this.#write(compact, image, copy)
        if (readsLiveState(image)) await written
        return { written }
      }, copy.signal)
      return await written
    }, copy.signal)
  }

  /**
   * Closes the storage, which ends any compaction or installation, and then the machine. Calls that are
   * waiting reject with `ClosedError`. Idempotent.
   *
   * @throws If the storage or the machine fails to flush. Both are closed all the same, and the log has every
   *   command that was applied.
   */
  close(): Promise<void> {
    // As in a store, a second call does not repeat the error.
    if (this.#closing !== undefined) return this.#closing.catch(() => undefined)
    // Set it before the storage closes, because its observer may call this method again.
    this.#closing = Promise.resolve()
    this.#closing = this.#close()
    return this.#closing
  }

  /** Calls {@link close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  async #close(): Promise<void> {
    this.#stopped = { error: new ClosedError('store', this.#storage.name) }
    try {
      this.#storage.close()
    } finally {
      // Wait until the last image is released, and the last batch is applied.
      await this.#log.inSnapshotTurn(() => this.#turns.idle())
      try {
        if (this.#isDiskOpen) await this.#machine.disk?.close()
      } finally {
        this.#releaseMachine()
      }
    }
  }

  get #progress(): Progress {
    return { logBytes: this.#logBytes, term: this.#at.term }
  }

  /** Whether a leader's snapshot has been installed that the machine does not contain yet. */
  get #awaitsRestore(): boolean {
    return this.#at.index < this.#log.purgedIndex()
  }

  #inTurn<T>(task: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    return this.#turns.run(() => {
      this.#assertRunning()
      return task()
    }, signal)
  }

  #assertRunning(): void {
    if (this.#stopped) throw this.#stopped.error
  }

  /** Returns the first error that has stopped the applier. Later ones are its consequences. */
  #stop(error: unknown): unknown {
    if (this.#stopped) return this.#stopped.error
    this.#stopped = { error }
    const { logStore, name } = this.#storage
    return reportFailure(logStore.observer, { log: name, store: 'log', operation: 'apply', error })
  }

  async #recover(): Promise<RaftRecovery | PaxosRecovery> {
    const { logStore, name } = this.#storage
    const { disk } = this.#machine
    const stored = disk && (await this.#openDisk(disk))
    const { recovery, snapshot } = await this.#log.recover()
    try {
      if (stored) this.#assertInLog(stored)
      else if (snapshot === undefined) assertMachineUnused(this.#machine)
      if (snapshot) await this.#load(snapshot, stored === undefined || stored.index < snapshot.index)
      this.#committedIndex = stored?.index ?? 0
      this.#log.markCommitted(this.#committedIndex)
      for (const slice = new TimeSlice(); this.#at.index < this.#committedIndex;) {
        this.#moveTo(this.#readBatch(this.#committedIndex))
        if (slice.isOver) await slice.next()
      }
      await this.#startClock()
      this.#log.start(this.#at.index)
      return recovery
    } catch (error) {
      // The node cannot start, although its log has opened.
      throw reportOpenFailure(logStore.observer, { log: name, store: 'log' }, error)
    }
  }

  /** A new leader stamps commands before it has applied its log, so the clock must know the rest of the log. */
  async #startClock(): Promise<void> {
    const log = this.#log
    for (let next = this.#at.index + 1, slice = new TimeSlice(); next <= log.lastIndex();) {
      const entries = log.entries(next, log.lastIndex() + 1)
      this.#noteSaved(entries)
      next += entries.length
      if (slice.isOver) await slice.next()
    }
    this.#clock.countAnew()
  }

  async #openDisk(disk: MachineDisk): Promise<LogId> {
    try {
      const stored = await disk.open({
        storeId: this.#storage.logStore.id,
        onCorrupt: (error) => void this.#stop(error),
      })
      this.#isDiskOpen = true
      checkLogId('machine.disk.open()', stored)
      return stored
    } catch (cause) {
      if (!(cause instanceof CorruptionError) || disk.discard === undefined) throw cause
      // The error below advises discarding the state. If no intact snapshot covers the purged entries, the
      // damaged state is their last copy, and that advice would lose them. `recover` throws in that case.
      await this.#log.recover()
      const advice =
        'Check the snapshots and the log with "holdfast verify". If they are intact, they can rebuild the state: ' +
        'await machine.disk.discard(), and open the node again'
      throw new CorruptionError(cause, cause.detail, { cause }, advice)
    }
  }

  async #advanceTo(index: number): Promise<AppliedCommand<R>[]> {
    const results: AppliedCommand<R>[] = []
    // A state that became durable before its log would be ahead of the log after a crash.
    const durable = index > this.#at.index ? this.#log.whenDurable(index) : undefined
    if (durable !== undefined) await durable
    for (const slice = new TimeSlice(); this.#at.index < index;) {
      this.#assertRunning()
      if (this.#awaitsRestore) await this.#restoreInstalled()
      else await this.#applyBatch(index, results)
      if (this.#at.index < index && slice.isOver) await slice.next()
    }
    return results
  }

  async #applyBatch(maxIndex: number, results: AppliedCommand<R>[]): Promise<void> {
    const batch = this.#readBatch(maxIndex)
    const ids = batch.commands.map(({ command }) => this.#proposals.idOf(command))
    const commands = batch.commands.map((entry) => ({ ...entry, command: this.#decode(entry) }))
    markMachineUsed(this.#machine)
    const returned = await this.#machine.applyBatch(commands, { ...batch.through })
    checkResults(returned, ids.length)
    this.#moveTo(batch)
    batch.commands.forEach(({ index, term }, at) => {
      const id = ids[at]
      if (id !== undefined) results.push({ index, term, id, result: returned[at] as R })
    })
  }

  /** Reads the next entries up to `maxIndex`, and assigns their positions. */
  #readBatch(maxIndex: number): Batch {
    const { name } = this.#storage
    const { version } = this.#at
    let { index, term, time, revision } = this.#at
    let configIndex = this.#configIndex
    let logBytes = this.#logBytes
    const commands: CommittedCommand<Uint8Array>[] = []
    for (const entry of this.#log.entries(index + 1, maxIndex + 1)) {
      index = entry.index
      term = entry.term
      logBytes += (entry.data?.length ?? 0) + entryCostBytes
      if (entry.kind === 'config') configIndex = index
      if (!hasCommand(entry)) continue
      // The clock of a new leader may be behind that of the last.
      time = Math.max(time, readEntryTime(name, index, entry.data))
      revision += 1
      commands.push({ index, term, time, revision, version, command: entry.data })
    }
    return { commands, through: { index, term, time, revision, version }, configIndex, logBytes }
  }

  #moveTo({ through, configIndex, logBytes }: Omit<Batch, 'commands'>): void {
    this.#at = through
    this.#clock.noteApplied(through.time)
    this.#configIndex = configIndex
    this.#logBytes = logBytes
  }

  #decode({ index, command }: CommittedCommand<Uint8Array>): C {
    try {
      // The codec may hand these bytes to the machine, so they get memory of their own.
      const bytes = new Uint8Array(command.subarray(entryHeaderBytes))
      return checkSynchronous('codec.decode', this.#codec.decode(bytes))
    } catch (cause) {
      const message =
        `Cannot apply entry ${index} of log "${this.#storage.name}": it has passed its checksum, but the machine's codec ` +
        `cannot decode it (${messageOf(cause)}). Check the codec, which must read the commands of every release`
      throw new InvalidArgumentError('machine.codec', message, { cause })
    }
  }

  async #restoreInstalled(): Promise<void> {
    const snapshot = this.#log.coveringSnapshot()
    if (snapshot !== undefined) return await this.#load(snapshot, true)
    const detail = `the state machine has applied index ${this.#at.index}, and no intact snapshot covers the purged entries. Fetch a snapshot from a peer`
    throw new ReplicaMismatchError('gap', this.#storage.name, this.#at.index + 1, detail)
  }

  /** Moves to the position of a snapshot. */
  async #load(snapshot: SnapshotInfo, needsRestore: boolean): Promise<void> {
    const reader = this.#storage.snapshots.open(snapshot.id)
    try {
      const chunks = reader[Symbol.asyncIterator]()
      // Only the last chunk of a reader is short, so the first contains the header.
      const { value: first = new Uint8Array() } = await chunks.next()
      const { configIndex, ...position } = decodeSnapshotHeader(this.#storage.name, snapshot, first)
      const through = { ...position, version: 1 }
      if (needsRestore) {
        // The installation may not be durable yet, and the state must not get ahead of the log.
        await this.#storage.logStore.flush()
        const pending = [first.subarray(snapshotHeaderBytes)].filter(({ length }) => length > 0)
        const next = async () => (pending.length > 0 ? { value: pending.pop() } : await chunks.next())
        markMachineUsed(this.#machine)
        await restoreMachine(this.#machine, next, { ...through })
      }
      this.#moveTo({ through, configIndex, logBytes: this.#logBytes })
      this.#clock.countAnew()
      this.#schedule.noteSnapshot(this.#progress, snapshot.bytes)
    } finally {
      reader.destroy()
    }
  }

  async #capture(membership: Membership, uncommitted: LogId | undefined): Promise<MachineSnapshot> {
    try {
      if (uncommitted) this.#checkIsNotReplaced(uncommitted)
      this.#checkMembership(membership)
      const image = await this.#machine.snapshot(this.applied)
      if (image?.data !== undefined) return image
      await this.#release(image)
      throw invalidArgument('machine.snapshot()', '{ data }', image)
    } catch (error) {
      // The node goes on after a rejected compaction, so only a scrape shows that its log keeps growing.
      this.#storage.snapshots.reportFailure(error)
      throw error
    }
  }

  /** Call it before the machine moves on from the position of `image`. */
  async #write(
    compact: RaftStorage['compact'],
    image: MachineSnapshot,
    { membership, ...options }: ApplierCompactOptions,
  ): Promise<SnapshotInfo | undefined> {
    const { snapshots } = this.#storage
    const { index, term } = this.#at
    const header = encodeSnapshotHeader({ ...this.#at, configIndex: this.#configIndex }, membership?.bytes)
    const progress = this.#progress
    let state: SourceReader | undefined
    try {
      state = snapshots.checkWrite(() => new SourceReader(image.data))
      const written = await compact(
        { index, term, membership: membership?.bytes },
        prepend(header, state),
        options,
      )
      this.#schedule.noteSnapshot(progress, written?.bytes)
      return written
    } finally {
      state?.release()
      await this.#release(image)
    }
  }

  async #release(image: MachineSnapshot | undefined): Promise<void> {
    try {
      await image?.release?.()
    } catch (error) {
      // Only the cleanup has failed. Throwing would hide whether the snapshot itself was written.
      this.#storage.snapshots.reportFailure(error, 'clean_up')
    }
  }

  #noteChange(from: number, entries: readonly RaftEntry[]): void {
    this.#clock.noteRemoved(from)
    this.#noteSaved(entries)
  }

  #noteSaved(entries: readonly RaftEntry[]): void {
    let areOwn = true
    for (const entry of entries) {
      if (!hasCommand(entry)) continue
      this.#clock.noteSaved(entry.index, peekEntryTime(entry.data))
      areOwn &&= this.#proposals.isOwn(entry.data)
    }
    if (areOwn) this.#clock.catchUp()
    else this.#clock.countAnew()
  }

  #checkIsSaved({ index, term }: LogId): void {
    const [log, { name }] = [this.#log, this.#storage]
    const kind = log.match({ index, term })
    if (kind === 'same' || kind === 'purged') return
    const found = kind === 'beyond' ? `ends at index ${log.lastIndex()}` : `has term ${log.term(index)} there`
    const message = `Cannot apply entry ${index} of term ${term}: log "${name}" ${found}. Nothing was applied. Pass it to save, or await installSnapshot, first`
    throw new InvalidArgumentError('committed', message)
  }

  /** @throws {ReplicaMismatchError} If the log has lost or replaced an entry that the machine has applied. */
  #assertInLog({ index, term }: LogId): void {
    const { name } = this.#storage
    const kind = this.#log.match({ index, term })
    if (kind === 'same' || kind === 'purged') return
    const detail =
      `the state machine has applied entry ${index} of term ${term}, which the log does not have. Either that entry was ` +
      'not committed, or this is not the same log. Restore the correct log, or rebuild this node'
    throw new ReplicaMismatchError(kind === 'beyond' ? 'ahead' : 'term', name, index, detail)
  }

  /** Returns the entry at which `membership` holds, if a new leader could still replace that entry. */
  #uncommittedEntryOf(membership: Membership): LogId | undefined {
    const log = this.#log
    const index = membership?.index ?? 0
    if (index <= Math.max(this.#committedIndex, this.#at.index, log.purgedIndex())) return undefined
    if (index > log.lastIndex())
      throw invalidArgument('membership.index', `at most the last index, ${log.lastIndex()}`, index)
    return { index, term: log.term(index) }
  }

  #checkIsNotReplaced(entry: LogId): void {
    if (this.#log.match(entry) === 'same') return
    const message = `Cannot take a snapshot with the members of index ${entry.index}: that entry of term ${entry.term} has left the log, and may never have been committed. Pass the members of an applied entry`
    throw new InvalidArgumentError('membership', message)
  }

  /**
   * A node that recovered from a snapshot with other members than those at its index would use a wrong
   * quorum.
   */
  #checkMembership(membership: Membership): void {
    const { index } = this.#at
    const from = membership?.index ?? 0
    const change = from < this.#configIndex ? this.#configIndex : this.#findConfig(index + 1, from + 1)
    if (change === undefined) return
    const given = membership ? `the members of index ${from}` : 'no members'
    const message = `Cannot take a snapshot at index ${index} with ${given}: entry ${change} changes the members. Pass { membership: { index, bytes } } as they are at index ${index}`
    throw new InvalidArgumentError('membership', message)
  }

  /** Returns the index of the first `config` entry in `[low, high)`. */
  #findConfig(low: number, high: number): number | undefined {
    for (let next = low; next < high;)
      for (const { index, kind } of this.#log.entries(next, high)) {
        if (kind === 'config') return index
        next = index + 1
      }
    return undefined
  }
}

type Membership = ApplierCompactOptions['membership']

/** Consecutive entries. The commands are not decoded yet. */
interface Batch {
  readonly commands: readonly CommittedCommand<Uint8Array>[]
  readonly through: Position
  readonly configIndex: number
  readonly logBytes: number
}

/**
 * Returns whether the machine must pause while its snapshot is read. Bytes and arrays are copied at once. A
 * generator or a stream usually reads the live state, so that is assumed unless it declares `isPinned`.
 */
function readsLiveState({ data, isPinned }: MachineSnapshot): boolean {
  return isPinned !== true && isReadLater(data)
}

async function* prepend(header: Uint8Array, state: SourceReader): AsyncIterable<Uint8Array> {
  yield header
  yield* state
  state.assertNotUsedUp()
}
