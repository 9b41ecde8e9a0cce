/**
 * Keeps a state machine at a position of a Raft log. It has no files, timers or policy of its own.
 *
 * Every start continues from the newest snapshot, as if the state were in memory. The entries that a machine on disk
 * already contains are only counted, for their time and revision. So the engine sees each `config` entry after the
 * snapshot again, and the machine does not have to store the members.
 */
import { isUint8Array } from 'node:util/types'
import { type Codec, createTransientCborCodec } from '../base/codec/index.ts'
import {
  ClosedError,
  checkFields,
  checkFunction,
  checkIndex,
  checkObject,
  checkOptions,
  checkSynchronous,
  HoldfastError,
  InvalidArgumentError,
  invalidArgument,
  type LogId,
  Mutex,
  messageOf,
  ReplicaMismatchError,
  reportOpenFailure,
  SourceReader,
  TimeSlice,
} from '../base/index.ts'
import { checkCodec } from '../storage/log/index.ts'
import {
  type ApplierAccess,
  type CompactOptions,
  checkLogId,
  maxEntryDataBytes,
  type RaftRecovery,
  RaftStorage,
} from '../storage/raft/index.ts'
import type { SnapshotInfo, SnapshotMeta } from '../storage/snapshots/index.ts'
import {
  decodeSnapshotHeader,
  encodeSnapshotHeader,
  entryHeaderBytes,
  Proposals,
  readEntryTime,
  snapshotHeaderBytes,
} from './applier-format.ts'
import type { CommittedCommand, MachineSnapshot, Position, StateMachine } from './state-machine.ts'

/** Result of {@link Applier.open}. */
export interface OpenedApplier<C, R> {
  readonly applier: Applier<C, R>
  /**
   * What the engine starts from. Its `snapshot` is already restored. Its `applied` and `membership` are those of that
   * snapshot, so the engine goes through the `config` entries after it again.
   */
  readonly recovery: RaftRecovery
}

/** Options of {@link Applier.encode}. */
export interface EncodeOptions {
  /** The time of the command, as an integer number of milliseconds. Default: `Date.now()`. */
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

/** Options of {@link Applier.compact}. */
export interface ApplierCompactOptions extends CompactOptions {
  /**
   * The members in the engine's encoding, and an index at which they hold, such as that of the last `config` entry that
   * the engine has applied. Required once the log has had a `config` entry, or a snapshot records members.
   */
  readonly membership?: { readonly index: number; readonly bytes: Uint8Array } | undefined
}

/** The entries that are read, and passed to the machine, at a time. */
const batchBytes = 256 * 1024

/** The machines in memory that an applier has opened, and so may no longer be empty. */
const usedMachines = new WeakSet<object>()

/**
 * Applies the log of a `RaftStorage` to a {@link StateMachine}, and takes and restores its snapshots. Calls take effect
 * in the order in which they were made. `C` is the type of a command, and `R` that of its result.
 */
export class Applier<C, R> {
  readonly #storage: RaftStorage
  readonly #access: ApplierAccess
  readonly #machine: StateMachine<C, R>
  readonly #codec: Codec<C>
  readonly #proposals = new Proposals()
  readonly #turns = new Mutex()
  /** Idle once every image of the machine has been released. */
  readonly #images = new Mutex()
  #at: Position = { index: 0, term: 0, time: 0, revision: 0, version: 1 }
  /** The index of the last `config` entry up to `#at`, or 0. */
  #configIndex = 0
  #isDiskOpen = false
  /** The error with which all further calls fail. */
  #stopped: { readonly error: unknown } | undefined

  private constructor(storage: RaftStorage, machine: StateMachine<C, R>) {
    this.#storage = storage
    this.#access = storage.attachApplier()
    this.#machine = machine
    this.#codec = machine.codec ?? createTransientCborCodec()
  }

  /**
   * Opens `machine`, recovers `storage`, and restores the newest intact snapshot unless the machine already contains it.
   * That snapshot is read and verified in either case. The applier takes ownership of both arguments, and closes them
   * if it fails to open.
   *
   * @param storage Opened without a `codec`. From now on, it refuses `compact` and `attachStateMachine`.
   * @param machine One in memory must be new. One on disk must not be open.
   * @throws {ReplicaMismatchError} If the machine has applied an entry that the log does not have.
   * @throws {InvalidArgumentError} If an argument is invalid, or the storage already has an applier or a state machine.
   *   Nothing is closed then.
   * @throws Any error of `RaftStorage.recover`, or of the machine's `disk.open` or `restore`.
   */
  static async open<C, R>(storage: RaftStorage, machine: StateMachine<C, R>): Promise<OpenedApplier<C, R>> {
    if (!(storage instanceof RaftStorage)) throw invalidArgument('storage', 'a RaftStorage', storage)
    checkMachine(machine)
    const applier = new Applier(storage, machine)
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
   * Turns a command into the data of an entry, with the current time and a new ID. Nothing is deduplicated: data that the
   * engine commits twice is applied twice.
   *
   * @throws {InvalidArgumentError} If the machine's codec cannot encode the command and decode it again, or if it is too
   *   large for an entry. Reject the proposal then. Once committed, such a command would stop every replica.
   */
  encode(command: C, options: EncodeOptions = {}): EncodedCommand {
    checkOptions(options, ['time'])
    const { time = Date.now() } = options
    checkIndex('time', time)
    try {
      const bytes = checkSynchronous('codec.encode', this.#codec.encode(command))
      if (!isUint8Array(bytes)) throw invalidArgument('codec.encode()', 'a Uint8Array', bytes)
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
   * Brings the machine to a committed entry. It reads the entries from the log, once they are durable there. If
   * `installSnapshot` has replaced them, it restores that snapshot first. For an entry that the machine has reached, it
   * does nothing. Entries of the kinds `noop` and `config`, and commands without data, only advance the position.
   *
   * @param committed The index and term of the entry. It must have been passed to `save`, or be covered by a snapshot.
   * @returns The results of the commands that this applier has encoded, in log order. A command that reaches the machine
   *   within a snapshot has no result.
   * @throws {InvalidArgumentError} If the log does not have `committed`. Nothing is applied, and the applier stays usable.
   * @throws Any error of the log, the codec or the machine. All further calls then fail with it. Close the applier, and
   *   open the node again.
   */
  async apply(committed: LogId): Promise<AppliedCommand<R>[]> {
    checkLogId('committed', committed)
    const { index, term } = committed
    return await this.#inTurn(async () => {
      this.#checkIsSaved({ index, term })
      try {
        return await this.#advanceTo(index)
      } catch (error) {
        throw this.#stop(error)
      }
    })
  }

  /**
   * Captures the machine after the calls of {@link apply} so far, and writes that snapshot with `RaftStorage.compact`.
   * Later entries are applied meanwhile, unless the machine's snapshot has `blocksApply`.
   *
   * @returns The new snapshot, or `undefined` if a snapshot has already reached that position.
   * @throws {InvalidArgumentError} If `membership` is missing, or if a `config` entry lies between its index and the
   *   captured position.
   * @throws Any error of `RaftStorage.compact`, or of the machine's `snapshot`. The applier stays usable.
   */
  async compact(options: ApplierCompactOptions = {}): Promise<SnapshotInfo | undefined> {
    checkOptions(options, ['membership', 'keepPrevious', 'signal'])
    const { keepPrevious, signal } = options
    const membership = copyMembership(options.membership)
    const { written } = await this.#inTurn(async () => {
      const { index, term } = this.#at
      // A leader's snapshot has been installed, and only awaits its restore.
      if (index < this.#storage.log.purgeBoundary.index) return {}
      const image = await this.#capture(membership)
      const header = encodeSnapshotHeader({ ...this.#at, configIndex: this.#configIndex })
      const written = this.#write({ index, term, membership: membership?.bytes }, header, image, {
        keepPrevious,
        signal,
      })
      const settled = written.catch(() => undefined)
      void this.#images.run(() => settled)
      if (image.blocksApply) await settled
      return { written }
    })
    return await written
  }

  /**
   * Closes the storage, which ends any compaction or installation, and then the machine. Calls that are waiting reject
   * with `ClosedError`. Idempotent.
   *
   * @throws If the storage or the machine fails to flush. Both are closed all the same, and the log has every command
   *   that was applied.
   */
  async close(): Promise<void> {
    this.#stopped = { error: new ClosedError('store', this.#storage.name) }
    try {
      this.#storage.close()
    } finally {
      await this.#turns.run(async () => {
        await this.#images.idle()
        if (!this.#isDiskOpen) return
        this.#isDiskOpen = false
        await this.#machine.disk?.close()
      })
    }
  }

  /** Calls {@link close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  #inTurn<T>(task: () => Promise<T>): Promise<T> {
    return this.#turns.run(() => {
      this.#assertRunning()
      return task()
    })
  }

  #assertRunning(): void {
    if (this.#stopped) throw this.#stopped.error
  }

  /** Returns the first error that has stopped the applier. Later ones are its consequences. */
  #stop(error: unknown): unknown {
    this.#stopped ??= { error }
    return this.#stopped.error
  }

  async #recover(): Promise<RaftRecovery> {
    const { logStore, name } = this.#storage
    const { disk } = this.#machine
    const stored = await disk?.open({ storeId: logStore.id, onCorrupt: (error) => void this.#stop(error) })
    this.#isDiskOpen = disk !== undefined
    const recovery = await this.#storage.recover()
    const { snapshot } = recovery
    try {
      if (stored === undefined) claimMachine(this.#machine, snapshot)
      else this.#assertInLog(stored)
      if (snapshot) await this.#load(snapshot, stored === undefined || stored.index < snapshot.index)
      for (const slice = new TimeSlice(); this.#at.index < (stored?.index ?? 0); ) {
        this.#moveTo(this.#readBatch(stored?.index ?? 0))
        if (slice.isOver) await slice.next()
      }
      return recovery
    } catch (error) {
      // The node cannot start, although its log has opened.
      throw reportOpenFailure(logStore.observer, { log: name, store: 'log' }, error)
    }
  }

  async #advanceTo(index: number): Promise<AppliedCommand<R>[]> {
    const { log } = this.#storage
    const results: AppliedCommand<R>[] = []
    // A state that became durable before its log would be ahead of the log after a crash.
    if (index > this.#at.index && index > this.#storage.durable.index) await this.#storage.flush()
    for (const slice = new TimeSlice(); this.#at.index < index; ) {
      this.#assertRunning()
      if (this.#at.index < log.purgeBoundary.index) await this.#restoreInstalled()
      else await this.#applyBatch(index, results)
      if (this.#at.index < index && slice.isOver) await slice.next()
    }
    return results
  }

  async #applyBatch(maxIndex: number, results: AppliedCommand<R>[]): Promise<void> {
    this.#assertInLog(this.#at)
    const batch = this.#readBatch(maxIndex)
    const ids = batch.commands.map(({ command }) => this.#proposals.idOf(command))
    const commands = batch.commands.map((entry) => ({ ...entry, command: this.#decode(entry) }))
    const returned = await this.#machine.applyBatch(commands, { ...batch.through })
    if (!Array.isArray(returned) || returned.length !== ids.length)
      throw invalidArgument('machine.applyBatch()', `an array of ${ids.length} results`, returned)
    this.#moveTo(batch)
    batch.commands.forEach(({ index, term }, at) => {
      const id = ids[at]
      if (id !== undefined) results.push({ index, term, id, result: returned[at] })
    })
  }

  /** Reads the next entries up to `maxIndex`, and assigns their positions. */
  #readBatch(maxIndex: number): Batch {
    const { log, name } = this.#storage
    const { version } = this.#at
    let { index, term, time, revision } = this.#at
    let configIndex = this.#configIndex
    const commands: CommittedCommand<Uint8Array>[] = []
    for (const entry of log.entries(index + 1, maxIndex + 1, { maxBytes: batchBytes })) {
      index = entry.index
      term = entry.term
      if (entry.kind === 'config') configIndex = index
      // etcd's raft begins a term with an empty entry of the ordinary kind.
      if (entry.kind !== 'command' || entry.data?.length === 0) continue
      // The clock of a new leader may be behind that of the last.
      time = Math.max(time, readEntryTime(name, index, entry.data))
      revision += 1
      commands.push({ index, term, time, revision, version, command: entry.data })
    }
    return { commands, through: { index, term, time, revision, version }, configIndex }
  }

  #moveTo({ through, configIndex }: Omit<Batch, 'commands'>): void {
    this.#at = through
    this.#configIndex = configIndex
  }

  #decode({ index, command }: CommittedCommand<Uint8Array>): C {
    try {
      return checkSynchronous('codec.decode', this.#codec.decode(command.subarray(entryHeaderBytes)))
    } catch (cause) {
      const message =
        `Cannot apply entry ${index} of log "${this.#storage.name}": it has passed its checksum, but the machine's codec ` +
        `cannot decode it (${messageOf(cause)}). Check the codec, which must read the commands of every release`
      throw new InvalidArgumentError('machine.codec', message, { cause })
    }
  }

  async #restoreInstalled(): Promise<void> {
    // A machine does not expect a restore while an image is open. Those that are left only wait to be skipped.
    await this.#images.idle()
    const snapshot = this.#access.coveringSnapshot()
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
        await this.#storage.flush()
        const pending = [{ done: false, value: first.subarray(snapshotHeaderBytes) }]
        // This iterator has no `return`, so a machine that stops early cannot close the reader before it has verified all.
        const data = {
          [Symbol.asyncIterator]: () => ({ next: async () => pending.pop() ?? (await chunks.next()) }),
        }
        await this.#machine.restore(data, { ...through })
        for await (const _chunk of data);
        if (reader.errored) throw reader.errored
      }
      this.#moveTo({ through, configIndex })
    } finally {
      reader.destroy()
    }
  }

  async #capture(membership: ApplierCompactOptions['membership']): Promise<MachineSnapshot> {
    try {
      this.#checkMembership(membership)
      const image = await this.#machine.snapshot(this.applied)
      checkObject('machine.snapshot()', image, '{ data }')
      return image
    } catch (error) {
      // The node goes on after a rejected compaction, so only a scrape shows that its log keeps growing.
      this.#storage.snapshots.reportFailure(error)
      throw error
    }
  }

  async #write(
    meta: SnapshotMeta,
    header: Uint8Array,
    image: MachineSnapshot,
    options: CompactOptions,
  ): Promise<SnapshotInfo | undefined> {
    let state: SourceReader | undefined
    try {
      state = this.#storage.snapshots.checkWrite(() => new SourceReader(image.data))
      return await this.#access.compact(meta, prepend(header, state), options)
    } finally {
      state?.release()
      await image.release?.()
    }
  }

  #checkIsSaved({ index, term }: LogId): void {
    const { log, name } = this.#storage
    const { kind } = log.match({ index, term })
    if (kind === 'same' || kind === 'purged') return
    const found = kind === 'beyond' ? `ends at index ${log.lastIndex}` : `has term ${log.term(index)} there`
    const message = `Cannot apply entry ${index} of term ${term}: log "${name}" ${found}. Nothing was applied. Save the entry first`
    throw new InvalidArgumentError('committed', message)
  }

  /** @throws {ReplicaMismatchError} If the log has lost or replaced an entry that the machine has applied. */
  #assertInLog({ index, term }: LogId): void {
    const { log, name } = this.#storage
    const { kind } = log.match({ index, term })
    if (kind === 'same' || kind === 'purged') return
    const detail =
      `the state machine has applied entry ${index} of term ${term}, which the log does not have. Either that entry was ` +
      'not committed, or this is not the same log. Restore the correct log, or rebuild this node'
    throw new ReplicaMismatchError(kind === 'beyond' ? 'ahead' : 'term', name, index, detail)
  }

  /** A node that recovered from a snapshot with other members than those at its index would use a wrong quorum. */
  #checkMembership(membership: ApplierCompactOptions['membership']): void {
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
    for (let next = low; next < high; )
      for (const { index, kind } of this.#storage.log.entries(next, high, { maxBytes: batchBytes })) {
        if (kind === 'config') return index
        next = index + 1
      }
    return undefined
  }
}

/** Consecutive entries. The commands are not decoded yet. */
interface Batch {
  readonly commands: readonly CommittedCommand<Uint8Array>[]
  readonly through: Position
  readonly configIndex: number
}

function checkMachine<C, R>(machine: StateMachine<C, R>): void {
  checkObject('machine', machine, 'a StateMachine')
  for (const name of ['applyBatch', 'snapshot', 'restore'] as const)
    checkFunction(`machine.${name}`, machine[name])
  if (machine.codec !== undefined) checkCodec('machine.codec', machine.codec)
  const { minVersion = 1 } = machine
  if (minVersion !== 1)
    throw invalidArgument('machine.minVersion', '1, which is the version that an Applier applies', minVersion)
}

/** Without a snapshot to replace its state, a machine that is used again would apply its entries twice. */
function claimMachine(machine: object, snapshot: SnapshotInfo | undefined): void {
  if (snapshot === undefined && usedMachines.has(machine))
    throw new InvalidArgumentError(
      'machine',
      'Cannot open a machine in memory a second time: it still has its state. Create a new one',
    )
  usedMachines.add(machine)
}

function copyMembership(
  membership: ApplierCompactOptions['membership'],
): ApplierCompactOptions['membership'] {
  if (membership === undefined) return undefined
  if (isUint8Array(membership)) throw invalidArgument('membership', '{ index, bytes }', membership)
  checkFields('membership', membership, ['index', 'bytes'])
  const { index, bytes } = membership
  checkIndex('membership.index', index)
  if (!isUint8Array(bytes)) throw invalidArgument('membership.bytes', 'a Uint8Array', bytes)
  return { index, bytes: new Uint8Array(bytes) }
}

async function* prepend(header: Uint8Array, state: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
  yield header
  yield* state
}
