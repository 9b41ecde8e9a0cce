/** Joins a consensus log with a state machine. See `docs/state-machines.md`. */

import assert from 'node:assert/strict'
import {
  ClosedError,
  InvalidArgumentError,
  reportFailure,
  reportOpenFailure,
  SnapshotError,
  UnavailableError,
} from 'holdfast'
import {
  checkBytes,
  checkIndex,
  checkOptions,
  checkSynchronous,
  claimMachine,
  copyBytes,
  formatValue,
  messageOf,
  notify,
  privateSlab,
} from 'holdfast/internal'
import type { IncomingSnapshot } from 'holdfast/internal/simulation'
import type { LogId, SnapshotInfo } from 'holdfast/raft'
import type { Position } from 'holdfast/state-machine'
import { ApplyLoop, missingSnapshotError } from './apply-loop.ts'
import type { StateChecksum } from './checksums.ts'
import { Compactor } from './compactor.ts'
import {
  type ControlState,
  decodeControlRecord,
  type EntryEffect,
  type ReplicaMembership,
} from './control-state.ts'
import { digestKey } from './envelope.ts'
import { isRecoverable, NoQuorumError, toMachineFailure } from './errors.ts'
import { ResultCache } from './idempotency.ts'
import { type AppendEntry, Leadership } from './leadership.ts'
import { applicationMachineOf } from './machine.ts'
import { readDeadline } from './machine-output.ts'
import {
  type ReplicaListener,
  type ReplicaOptions,
  type ReplicaSettings,
  resolveReplicaOptions,
} from './options.ts'
import { lostResult, Proposals } from './proposals.ts'
import { closeMachine, discardLostControlRecord, loadStoreId, recoverMachine } from './recovery.ts'
import { announcedVersion } from './sessions.ts'
import { decodeSnapshotOffer, type OutgoingSnapshot, SnapshotReceiver } from './snapshot-transfer.ts'

/** Maximum encoded size of one command. */
export const maxCommandBytes: number = 4 * 1024 * 1024

/**
 * Interval at which the leader writes its time to the log while a deadline is pending, unless the next leader could
 * read that time from the wall clock. It bounds the elapsed time that is lost when the leader changes.
 */
const uptimeIntervalMs = 1000
/** How far the replicated time may be ahead of a wall clock that counts as correct. */
const maxLeadMs = 5000

/** Options for a proposal. */
export interface ProposeOptions {
  /**
   * A non-empty string that identifies the request. Of all proposals with one key, on any member, only the
   * first is applied, and the others receive its result. The last 200,000 keys are remembered.
   */
  readonly idempotencyKey?: string | undefined
  /** Stops waiting. The proposal fails with `NotCommittedError`, or `OutcomeUnknownError` if it was sent. */
  readonly signal?: AbortSignal | undefined
}

/**
 * Applies a consensus log to a state machine exactly once, and manages snapshots, compaction and recovery.
 *
 * The replica has no timers and no network. Its engine calls {@link tick}, {@link leaderChanged} and
 * {@link committed}, and carries entries from {@link sendProposals} to the leader's {@link admit}. After the
 * replica has closed or failed, its methods throw `ClosedError`.
 */
export class Replica<C, R> {
  readonly #settings: ReplicaSettings
  readonly #loop: ApplyLoop
  readonly #compactor: Compactor
  readonly #proposals: Proposals
  readonly #receiver: SnapshotReceiver
  readonly #releaseMachine: () => void
  #results = new ResultCache()
  #listener: ReplicaListener = {}
  #leadership: Leadership | undefined
  #deadline: number | undefined
  #isBarrierPending = false
  #failure: { readonly cause: unknown } | undefined
  #stopError: ClosedError | undefined
  #closing: Promise<void> | undefined

  /**
   * Recovers the machine and applies all entries that the log knows to be committed. Start the engine
   * afterward, from {@link applied} and {@link membership}.
   *
   * @throws {InvalidArgumentError} If an option is invalid, the machine lacks a method, or another replica has it
   *   open. Also if a replica has used this machine in memory before, and there is no snapshot to replace its state.
   * @throws {ReplicaMismatchError} If the machine's state belongs to another log, is ahead of this one, or is
   *   behind its start with no snapshot to close the gap.
   * @throws {MachineVersionError} If the machine does not implement the version in force.
   * @throws {FormatVersionError} If a newer version of Holdfast wrote an entry or snapshot.
   * @throws {MachineFailedError} If the machine throws during a restore or a batch.
   */
  static async open<C, R>(options: ReplicaOptions<C, R>): Promise<Replica<C, R>> {
    const settings = resolveReplicaOptions(options as ReplicaOptions<unknown, unknown>)
    const { log, name, observer } = settings
    const releaseMachine = claimMachine(applicationMachineOf(settings.machine), 'replica or member')
    let replica: Replica<C, R> | undefined
    let opened: { close(): unknown } | undefined
    try {
      // Every log gets an ID, because the `holdfast` command recognizes a replica's entries by its presence.
      const storeId = await loadStoreId(settings)
      const onCorrupt = (error: unknown): void => {
        if (replica) replica.#fail(toMachineFailure(replica.applied.index, error))
      }
      const control = await recoverMachine(settings, { storeId, onCorrupt })
      opened = settings.machine.disk
      settings.hitNeverInDoubt('replica.open.checked')
      discardLostControlRecord(settings, control.position.index)
      await log.flush(control.position.index)
      replica = new Replica<C, R>(settings, control, releaseMachine)
      opened = replica
      await replica.#catchUp()
      return replica
    } catch (error) {
      await Promise.allSettled([opened?.close()])
      if (replica === undefined) releaseMachine()
      throw reportOpenFailure(observer, { log: name, store: 'replica' }, error)
    }
  }

  private constructor(settings: ReplicaSettings, control: ControlState, releaseMachine: () => void) {
    const onFailed = (error: unknown): void => this.#fail(error)
    this.#settings = settings
    this.#releaseMachine = releaseMachine
    this.#deadline = readDeadline(settings.machine, control.position.index)
    this.#receiver = new SnapshotReceiver(settings.snapshots)
    this.#proposals = new Proposals(
      settings,
      () => this.#listener.onProposals?.(),
      async () => this.#listener.confirmTime?.(),
    )
    this.#compactor = new Compactor(settings, {
      appliedIndex: () => this.applied.index,
      exclusive: (task) => this.#loop.exclusive(task),
      limitPurge: (index, logBytes) => this.#listener.limitPurge?.(index, logBytes) ?? index,
      onCompactionFailed: (error) => notify(() => this.#listener.onCompactionFailed?.(error)),
      onFailed,
    })
    this.#loop = new ApplyLoop(
      settings,
      {
        onBatch: (effects, results) => this.#onBatch(effects, results),
        beforeRestore: () => this.#compactor.releaseMachine(),
        onRestored: (snapshot) => this.#onRestored(snapshot),
        onFailed,
      },
      control,
    )
  }

  /** The position of the last applied entry. */
  get applied(): Position {
    return this.#loop.applied
  }

  /** The latest committed membership that the replica has processed, if any. */
  get membership(): ReplicaMembership | undefined {
    return this.#loop.control.membership
  }

  /** The index up to which recovery needs no entries, once the log's deferred writes have been flushed. */
  get coveredIndex(): number {
    return this.#compactor.coveredIndex
  }

  /**
   * The latest checksums of the machine's state, oldest first, or none if it has no `checksum`. Replicas whose
   * checksums differ at the same index have diverged.
   */
  get checksums(): readonly StateChecksum[] {
    return this.#loop.checksums
  }

  /** Approximate memory held by pending proposals. */
  get pendingBytes(): number {
    return this.#proposals.pendingBytes
  }

  /** Sets the engine's callbacks. */
  listen(listener: ReplicaListener): void {
    this.#assertOpen()
    this.#listener = listener
  }

  /**
   * Proposes a command. Resolves with the machine's result once it is committed and applied on this replica.
   *
   * @throws {InvalidArgumentError} If the command cannot be encoded or exceeds 4 MiB.
   * @throws {OverloadedError} If too many proposals are pending.
   * @throws {NotCommittedError} If it was not committed and never will be.
   * @throws {OutcomeUnknownError} If it may have been committed, or may still be.
   * @throws {ResultLostError} If it was applied but its result is not available here.
   */
  propose(command: C, options?: ProposeOptions): Promise<R> {
    try {
      this.#assertOpen()
      if (options !== undefined) checkProposeOptions(options)
      const key = options?.idempotencyKey && digestKey(options.idempotencyKey)
      const payload = this.#encode(command)
      const kind = this.#listener.needsConfirmedTime?.(command) ? 'held' : 'commands'
      return this.#proposals.add(kind, { payload, key }, options?.signal) as Promise<R>
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /** Proposes a membership change, and resolves with whether it was accepted. Fails like {@link propose}. */
  async proposeMembership(change: Uint8Array, signal?: AbortSignal): Promise<boolean> {
    this.#assertOpen()
    const payload = copyBytes('change', change)
    return (await this.#proposals.add('config', { payload, key: undefined }, signal)) === true
  }

  /**
   * Commits and applies an empty entry, which concurrent calls share. An engine without a read index uses
   * this before a linearizable read.
   *
   * @throws {NoQuorumError} If the entry is not applied in time.
   */
  async barrier(signal?: AbortSignal): Promise<void> {
    this.#assertOpen()
    try {
      await this.#proposals.add('barrier', { payload: new Uint8Array(), key: undefined }, signal)
    } catch (cause) {
      signal?.throwIfAborted()
      throw this.#stopError ?? new NoQuorumError({ cause })
    }
  }

  /**
   * Calls `read` between two batches, once `index` is applied. If one of the machine's deadlines has passed
   * on the wall clock, a {@link barrier} advances the replicated time first, so that expired data is not
   * read.
   */
  async read<T>(index: number, read: () => T): Promise<T> {
    const { clock, machine } = this.#settings
    checkIndex('index', index)
    if (clock === 'wall' && machine.nextDeadline) {
      const deadline = await this.#loop.read(index, () => this.#deadline)
      if (deadline !== undefined && deadline <= this.#wallTime()) await this.barrier()
    }
    return await this.#loop.read(index, read)
  }

  /**
   * Passes each pending entry to `send`, which delivers it to the leader's {@link admit}. Delivery may lose,
   * duplicate or reorder entries. `send` returns false only if it did nothing, for example without a leader.
   * Ignored after closing, because `onProposals` may already have scheduled the call.
   */
  sendProposals(send: (entry: Uint8Array) => boolean): void {
    if (this.#stopError) return
    this.#proposals.send(send, this.applied.index)
  }

  /**
   * Stamps `entry` in place with the leader's time and passes it to `append`, unless it is a retransmission.
   *
   * @returns False if this replica is not the leader or `append` declined.
   * @throws {CorruptionError} If the entry or a peer's command in it is malformed. The replica remains usable.
   * @throws {FormatVersionError} If a newer version of Holdfast created it. The replica remains usable.
   */
  admit(entry: Uint8Array, append: AppendEntry): boolean {
    this.#assertOpen()
    checkBytes('entry', entry)
    return this.#leadership?.admit(this.#loop.control, entry, append) ?? false
  }

  /** Reports a change of leader, term or ballot. Pending proposals are sent again. */
  leaderChanged(isSelf: boolean): void {
    this.#assertOpen()
    this.#leadership = isSelf
      ? new Leadership(this.#settings, this.#loop.control, this.#proposals.session, () => this.#wallTime())
      : undefined
    this.#proposals.resend()
  }

  /**
   * Reports that the log's entries through `index` are committed. They are applied asynchronously.
   *
   * @throws {UnavailableError} If `index` is beyond the end of the log.
   * @throws {InvalidArgumentError} If a rejected write should have replaced one of these entries.
   */
  committed(index: number): void {
    this.#assertOpen()
    checkIndex('index', index)
    const { lastIndex, name } = this.#settings.log
    if (index > lastIndex)
      throw new UnavailableError(
        { index, lastIndex },
        `Cannot commit index ${index}: log "${name}" ends at ${lastIndex}. Append the entries first`,
      )
    this.#settings.log.checkCommitted?.(index)
    this.#loop.advance(index)
  }

  /** Drives timeouts, retries, deadlines and upgrades. Call it about every 100 ms. Ignored after closing. */
  tick(): void {
    if (this.#stopError) return
    this.#loop.tick()
    this.#compactor.tick(this.#loop.control)
    this.#proposals.tick()
    if (this.#isBarrierPending || !this.#needsBarrier()) return
    this.#isBarrierPending = true
    // If the barrier fails, a later tick retries it.
    void Promise.allSettled([this.barrier()]).then(() => {
      this.#isBarrierPending = false
    })
  }

  /**
   * Writes a snapshot of the applied state. It is durable when the promise resolves.
   *
   * @throws {WriteFailedError} If it cannot be written. The replica remains usable.
   * @throws {MachineSnapshotError} If the machine throws. The replica remains usable.
   */
  async takeSnapshot(): Promise<SnapshotInfo> {
    this.#assertOpen()
    return await this.#compactor.takeSnapshot()
  }

  /**
   * Makes the applied state available to {@link sendSnapshot}. If an on-disk machine returns a repeatable
   * image, the image is read once to verify it, and is then held open for transfers instead of being written.
   * It is released after 3 seconds without a transfer, or if a transfer stalls for 30 seconds. Any other
   * image is written to the snapshot store. Fails like {@link takeSnapshot}.
   */
  async prepareSnapshot(): Promise<void> {
    this.#assertOpen()
    await this.#compactor.prepareSnapshot()
  }

  /**
   * Purges the log through `index` now, instead of at a later compaction. Has no effect on a `paxosLog`.
   *
   * @throws {PurgeRefusedError} If `index` exceeds {@link coveredIndex}.
   */
  purge(index: number): void {
    this.#assertOpen()
    checkIndex('index', index)
    this.#compactor.purge(index)
  }

  /**
   * Returns the newest snapshot for transfer to a peer. The snapshot must be intact, and must reach both the
   * start of the log and `minIndex`. If there is no such snapshot, returns `undefined`, and the caller must
   * call {@link prepareSnapshot} first.
   *
   * @param minIndex Default: the index of the current membership, which a Raft follower needs.
   */
  sendSnapshot(minIndex: number = this.membership?.index ?? 0): OutgoingSnapshot | undefined {
    this.#assertOpen()
    checkIndex('minIndex', minIndex)
    const snapshot = this.#compactor.newestOutgoing()
    if (snapshot === undefined || snapshot.info.index < minIndex) return undefined
    return this.#clusterOf(snapshot.info) === this.#settings.clusterId ? snapshot : undefined
  }

  /**
   * Starts or resumes receiving a peer's snapshot. Once it is finished, pass its ID to {@link install}.
   *
   * @throws {SnapshotError} With kind `mismatch` if it belongs to another cluster, or `corrupt`.
   * @throws {FormatVersionError} If a newer version of Holdfast wrote it.
   */
  receiveSnapshot(offer: Uint8Array): IncomingSnapshot & LogId {
    this.#assertOpen()
    checkBytes('offer', offer)
    const { name, clusterId, hitNeverInDoubt } = this.#settings
    const info = decodeSnapshotOffer(offer, name)
    const { id, index, term, bytes } = info
    const found = this.#clusterOf(info)
    if (found !== clusterId)
      throw new SnapshotError(
        { snapshot: id, kind: 'mismatch' },
        `Cannot receive a snapshot of cluster ${formatValue(found)}: this replica belongs to ${formatValue(clusterId)}. Check the peer's address`,
      )
    if (index <= this.applied.index)
      return { index, term, offset: bytes, write: async () => undefined, finish: async () => undefined }
    const incoming = this.#receiver.receive(info)
    // Hit this failpoint here and not in `install`, because some engines update the log before calling that.
    const finish = () => incoming.finish().then(() => hitNeverInDoubt('replica.install.before'))
    return { index, term, ...incoming, finish }
  }

  /**
   * Installs a received snapshot: moves the start of the log, unless the engine has done so, and then
   * restores the machine. After a crash between the two, {@link open} completes the install. Idempotent.
   *
   * @throws {SnapshotError} With kind `notFound` if the snapshot was not received.
   * @throws {InvalidArgumentError} If its term exceeds the saved term. Save the hard state first.
   */
  async install({ index, term }: LogId): Promise<void> {
    this.#assertOpen()
    const { log, snapshots } = this.#settings
    if (index > Math.max(this.#loop.committedIndex, log.purgeBoundary.index)) {
      if (!snapshots.list().some((info) => info.index === index && info.term === term))
        throw missingSnapshotError(index)
      log.install({ index, term })
    }
    this.committed(index)
    await this.#loop.read(index, () => undefined)
  }

  /**
   * Rejects pending proposals and reads, writes a control record, and closes an on-disk machine. The log and
   * the snapshot store stay open. Idempotent.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close().finally(this.#releaseMachine)
    return this.#closing
  }

  /** Stops without a control record and without closing the machine, as SIGKILL would. */
  abort(): void {
    if (this.#closing) return
    this.#closing = Promise.resolve()
    this.#stop()
    this.#releaseMachine()
    this.#reportClose()
  }

  /** Calls {@link close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  async #catchUp(): Promise<void> {
    const { log, name, observer, machine, version } = this.#settings
    this.committed(log.committedIndex)
    await this.#loop.idle()
    if (this.#failure) throw this.#failure.cause
    if (this.#loop.stallError) throw this.#loop.stallError
    const stats = () => ({
      committedIndex: this.#loop.committedIndex,
      appliedIndex: this.applied.index,
      controlRecordIndex: machine.disk && this.#compactor.controlRecordIndex,
      version: this.applied.version,
      supportedVersion: version,
      pendingBytes: this.pendingBytes,
      hasFailed: this.#failure !== undefined,
    })
    notify(() => observer.onOpen?.({ log: name, store: 'replica', stats }))
  }

  #encode(command: C): Uint8Array {
    const { codec } = this.#settings
    try {
      const payload = checkSynchronous('codec.encode', codec.encode(command))
      checkBytes('codec.encode()', payload)
      if (payload.length > maxCommandBytes)
        throw new RangeError(`it has ${payload.length} bytes, but the limit is ${maxCommandBytes}`)
      // A codec may return the caller's buffer or reuse its own.
      return privateSlab.copy(payload)
    } catch (cause) {
      throw new InvalidArgumentError('command', `Cannot propose this command: ${messageOf(cause)}`, { cause })
    }
  }

  #clusterOf({ control }: SnapshotInfo): string | undefined {
    return control && decodeControlRecord(control, this.#settings.name).clusterId
  }

  #wallTime(): number {
    return this.#listener.wallTime?.() ?? this.#settings.runtime.wallTime()
  }

  #needsBarrier(): boolean {
    const { id, version, minVersion, clock } = this.#settings
    const { control } = this.#loop
    const inForce = Math.max(control.position.version, minVersion)
    if (Math.max(announcedVersion(control.sessions, id), inForce) !== version) return true
    if (this.#leadership === undefined) return false
    if (this.#leadership.nextVersion(control) > 0) return true
    if (this.#deadline === undefined) return false
    const now = this.#leadership.time(control)
    const isOffWallClock = clock === 'uptime' || now > this.#wallTime() + maxLeadMs
    return now >= this.#deadline || (isOffWallClock && now >= this.applied.time + uptimeIntervalMs)
  }

  #onBatch(effects: readonly EntryEffect[], results: readonly unknown[]): void {
    let next = 0
    for (const { envelope, status, revisions, membership } of effects) {
      // The entries before a revision jump may include some that the old cluster has replaced. Their results have
      // revisions that it gave to other commands, so a retry must not receive them.
      if (envelope.minRevision !== undefined) this.#results = new ResultCache()
      this.#leadership?.applied(envelope)
      if (status === 'expired') this.#proposals.renew(envelope)
      if (status !== 'new') continue
      const answers = envelope.proposals.map(({ key }, offset) => {
        if (envelope.isConfig) return membership !== undefined
        if (key === undefined) return results[next++]
        if (revisions[offset] === 0) return (this.#results.get(key) ?? { value: lostResult }).value
        this.#results.set(key, results[next])
        return results[next++]
      })
      this.#proposals.settle(envelope, answers)
      if (membership) this.#listener.onMembership?.(membership)
    }
    assert(next === results.length, 'every result belongs to a new command')
    this.#onApplied()
  }

  #onRestored(snapshot: SnapshotInfo): void {
    const { control } = this.#loop
    // A cached key may have left the window and been reused in the entries that the snapshot skips.
    this.#results = new ResultCache()
    this.#proposals.reconcile(control.sessions)
    this.#compactor.restored(control, snapshot)
    if (control.membership) this.#listener.onMembership?.(control.membership)
    this.#onApplied()
  }

  #onApplied(): void {
    this.#deadline = readDeadline(this.#settings.machine, this.applied.index)
    this.#receiver.abort(this.applied.index)
    this.#compactor.runIfDue(this.#loop.control)
    this.#listener.onApplied?.(this.applied)
  }

  #fail(cause: unknown): void {
    this.#failure ??= { cause }
    if (this.#stopError) return
    this.#stop()
    notify(() => this.#listener.onFailed?.(cause))
  }

  #stop(): void {
    this.#stopError ??= new ClosedError('replica', this.#settings.name, { cause: this.#failure?.cause })
    void this.#compactor.stop()
    this.#loop.stop(this.#stopError)
    this.#proposals.rejectAll(this.#stopError)
    this.#receiver.abort()
  }

  async #close(): Promise<void> {
    const { log, machine, name, observer } = this.#settings
    this.#stop()
    await Promise.all([this.#loop.idle(), this.#compactor.stop()])
    try {
      const { control, applied } = this.#loop
      if (this.#failure || control.position.index !== applied.index) return
      await this.#compactor.writeControlRecord(control)
      await log.flush(applied.index)
    } catch (error) {
      reportFailure(observer, { log: name, store: 'replica', operation: 'replica_control_record', error })
      // Closing must work on a full disk. Without the control record, the next start only replays more
      // entries.
      if (!isRecoverable(error)) throw error
    } finally {
      this.#reportClose()
      await closeMachine(machine.disk)
    }
  }

  #reportClose(): void {
    const { observer, name } = this.#settings
    notify(() => observer.onClose?.({ log: name, store: 'replica', hasFailed: this.#failure !== undefined }))
  }

  #assertOpen(): void {
    if (this.#stopError) throw this.#stopError
  }
}

function checkProposeOptions(options: ProposeOptions): void {
  checkOptions(options, ['idempotencyKey', 'signal'])
  const { idempotencyKey: key, signal } = options
  if (key !== undefined && (typeof key !== 'string' || key === ''))
    throw new InvalidArgumentError(
      'idempotencyKey',
      `Invalid idempotencyKey: expected a non-empty string, got ${formatValue(key)}`,
    )
  if (signal !== undefined && typeof signal?.addEventListener !== 'function')
    throw new InvalidArgumentError(
      'signal',
      `Invalid signal: expected an AbortSignal, got ${formatValue(signal)}`,
    )
}
