/** Writes control records and snapshots, and deletes the log entries and snapshots that they make obsolete. */
import assert from 'node:assert/strict'
import {
  ClosedError,
  InvalidArgumentError,
  PurgeRefusedError,
  ReadFailedError,
  reportFailure,
  SnapshotError,
} from 'holdfast'
import {
  createSnapshotWriter,
  notify,
  parseSnapshotId,
  type SnapshotWriter,
  writeReserved,
} from 'holdfast/internal'
import type { SnapshotInfo, SnapshotMeta } from 'holdfast/raft'
import type { Awaitable, MachineSnapshot } from 'holdfast/state-machine'
import { Backoff, encodeFields, FieldReader } from '../base/index.ts'
import { type ControlState, controlRecordKey, decodeControlRecord } from './control-state.ts'
import { isRecoverable, MachineSnapshotError, toMachineFailure } from './errors.ts'
import { type MachineImage, withMinVersion } from './machine.ts'
import { readImage, releaseImage, takeImage } from './machine-output.ts'
import type { ReplicaSettings } from './options.ts'
import { PinnedSnapshot } from './pinned-snapshot.ts'
import { matchingSnapshots } from './recovery.ts'
import { type OutgoingSnapshot, offerSnapshot, writeChunk } from './snapshot-transfer.ts'

/** The log metadata key of the index and cumulative log size at the last compaction. */
export const replicaCompactionKey = 'holdfast.replica.compaction'
const retainedSnapshots = 2
/** A snapshot that fails may first have filled the disk, so do not try it too often. */
const maxRetryMs = 60_000
/** The largest share by which a replica shortens its compaction interval. */
const maxStagger = 0.25

export interface CompactorDeps {
  readonly appliedIndex: () => number
  /** Runs `task` between two batches. */
  readonly exclusive: <T>(task: (control: ControlState) => Promise<T>) => Promise<T>
  readonly limitPurge: (index: number, logBytes: number) => number
  /** Receives an error after which the replica can continue. */
  readonly onCompactionFailed: (error: unknown) => void
  readonly onFailed: (error: unknown) => void
}

export class Compactor {
  readonly #settings: ReplicaSettings
  readonly #deps: CompactorDeps
  /** The share of the compaction interval that this replica uses. */
  readonly #intervalShare: number
  readonly #backoff = new Backoff(maxRetryMs)
  /** The images that are offered to peers, oldest first. */
  readonly #pins = new Set<PinnedSnapshot>()
  #hasCompactionFailed = false
  #controlRecordIndex = 0
  #controlRecordAttemptIndex = 0
  #lastCompaction = { index: 0, logBytes: 0 }
  #snapshotBytes: number
  /** Serializes the public operations. Never rejects. */
  #queue: Promise<unknown> = Promise.resolve()
  #queued = 0
  #writing: Promise<unknown> = Promise.resolve()
  #isStopped = false

  constructor(settings: ReplicaSettings, deps: CompactorDeps) {
    const { log, name, machine } = settings
    this.#settings = settings
    this.#deps = deps
    // All replicas see the same log, so with equal intervals they would all pause to compact at the same
    // time. Derive the interval from the id instead. The fractional parts of multiples of the golden ratio
    // are evenly spread for any range of consecutive ids.
    this.#intervalShare = 1 - maxStagger * ((settings.id * 0.618) % 1)
    this.#snapshotBytes = this.newestSnapshot()?.bytes ?? 0
    const controlRecord = machine.disk && log.metadata.getMeta(controlRecordKey)
    if (controlRecord) this.#controlRecordIndex = decodeControlRecord(controlRecord, name).position.index
    const compaction = log.metadata.getMeta(replicaCompactionKey)
    if (compaction) this.#lastCompaction = decodeCompaction(compaction)
  }

  /** The highest index that recovery does not need from the log (rule R3). */
  get coveredIndex(): number {
    // A received snapshot can be ahead of the machine, which then still needs the entries in between.
    const snapshotIndex = Math.min(this.newestSnapshot()?.index ?? 0, this.#deps.appliedIndex())
    return Math.max(this.#controlRecordIndex, snapshotIndex)
  }

  get controlRecordIndex(): number {
    return this.#controlRecordIndex
  }

  /** Ends the transfers from the machine's images, and resolves when no snapshot is reading from it. */
  async releaseMachine(): Promise<void> {
    await Promise.all([...this.#pins].map((pin) => this.#unpin(pin)))
    await this.#writing
  }

  /** Returns the newest intact snapshot from which the log continues, whether it is pinned or stored. */
  newestOutgoing(): OutgoingSnapshot | undefined {
    const { log, snapshots } = this.#settings
    const pinned = [...this.#pins].findLast(
      ({ outgoing }) => outgoing && log.contains(outgoing.info),
    )?.outgoing
    const stored = this.newestSnapshot()
    if (pinned && pinned.info.index >= (stored?.index ?? 0)) return pinned
    return stored && offerSnapshot(stored, () => snapshots.open(stored.id))
  }

  newestSnapshot(): SnapshotInfo | undefined {
    return this.#intactSnapshots()[0]
  }

  /** Starts a compaction, or writes a control record, in the background if either is due. */
  runIfDue({ logBytes, position }: ControlState): void {
    if (this.#queued > 0) return
    const { machine, runtime, snapshotAfterBytes, controlRecordAfterEntries } = this.#settings
    const recordedAt = Math.max(this.#controlRecordIndex, this.#controlRecordAttemptIndex)
    const intervalBytes = this.#intervalShare * Math.max(snapshotAfterBytes, this.#snapshotBytes)
    const isRetryDue = this.#hasCompactionFailed && this.#backoff.isDue(runtime.now())
    if (isRetryDue || logBytes - this.#lastCompaction.logBytes >= intervalBytes)
      void this.#enqueue(() => this.#compact(logBytes))
    else if (machine.disk && position.index - recordedAt >= controlRecordAfterEntries)
      void this.#enqueue(() => this.#deps.exclusive((control) => this.writeControlRecord(control)))
  }

  /** Retries a failed compaction, and releases the images that no peer reads. */
  tick(control: ControlState): void {
    if (this.#hasCompactionFailed) this.runIfDue(control)
    for (const pin of this.#pins) if (pin.isUnused) void this.#unpin(pin)
  }

  /** Makes the applied state available to {@link newestOutgoing}, if possible without writing it. */
  prepareSnapshot(): Promise<void> {
    const { machine } = this.#settings
    return this.#enqueue(async () => {
      await this.#capture<unknown>((meta, image) =>
        machine.disk && image.isRepeatable ? this.#pin(meta, image) : this.#store(meta, image),
      )
      await this.#removeObsoleteSnapshots()
    }, 'snapshot')
  }

  takeSnapshot(): Promise<SnapshotInfo> {
    return this.#enqueue(async () => {
      const info = await this.#capture((meta, image) => this.#store(meta, image))
      await this.#removeObsoleteSnapshots()
      return info
    }, 'snapshot')
  }

  /** Cleans up in the background after a received snapshot was restored. */
  restored({ position, logBytes }: ControlState, snapshot: SnapshotInfo): void {
    this.#lastCompaction = { index: position.index, logBytes }
    this.#snapshotBytes = snapshot.bytes
    void this.#enqueue(() => this.#removeObsoleteSnapshots())
  }

  /** Syncs an on-disk machine and records the control state. The caller must exclude concurrent batches. */
  async writeControlRecord(control: ControlState): Promise<void> {
    const { machine, log, name, observer, runtime, hitNeverInDoubt } = this.#settings
    const { index } = control.position
    if (machine.disk === undefined || index === this.#controlRecordIndex) return
    assert(index === this.#deps.appliedIndex(), 'a control record is captured between two batches')
    this.#controlRecordAttemptIndex = index
    const startedAt = runtime.now()
    // Rule R2: sync before writing the record, so that it is never ahead of the machine's durable state.
    const record = control.encode()
    hitNeverInDoubt('replica.control_record.captured')
    await callMachine(index, () => machine.disk?.flush())
    hitNeverInDoubt('replica.control_record.synced')
    log.metadata.defer([writeReserved(controlRecordKey, record)])
    this.#controlRecordIndex = index
    hitNeverInDoubt('replica.control_record.written')
    notify(() =>
      observer.onOperation?.({
        log: name,
        kind: 'replica_control_record',
        durationMs: runtime.now() - startedAt,
      }),
    )
  }

  purge(index: number): void {
    const { log, name, hitNeverInDoubt } = this.#settings
    if (log.purge === undefined || index <= log.purgeBoundary.index) return
    if (index > this.coveredIndex) throw new PurgeRefusedError(name, index, this.coveredIndex)
    hitNeverInDoubt('replica.purge.before')
    log.purge(
      { index, term: log.term(index) },
      index <= this.#controlRecordIndex ? 'control record' : 'snapshot',
    )
    hitNeverInDoubt('replica.purge.after')
  }

  /** Aborts any snapshot in progress, and resolves when background work has ended. */
  stop(): Promise<unknown> {
    this.#isStopped = true
    return Promise.all([this.releaseMachine(), this.#queue])
  }

  #intactSnapshots(): SnapshotInfo[] {
    return matchingSnapshots(this.#settings).filter(({ id }) => !this.#settings.snapshots.isKnownCorrupt(id))
  }

  #enqueue<T>(
    task: () => Promise<T>,
    operation: 'replica_control_record' | 'snapshot' = this.#settings.machine.disk
      ? 'replica_control_record'
      : 'snapshot',
  ): Promise<T> {
    this.#queued += 1
    const result = this.#queue.then(task).finally(() => {
      this.#queued -= 1
    })
    this.#queue = result.catch((error) => this.#report(operation, error))
    return result
  }

  #report(operation: 'replica_control_record' | 'snapshot', error: unknown): void {
    const { observer, name } = this.#settings
    if (this.#isStopped) return
    reportFailure(observer, { log: name, store: 'replica', operation, error })
    const isHarmless =
      isRecoverable(error) ||
      (error instanceof ReadFailedError && error.reason === 'no_descriptors') ||
      error instanceof SnapshotError ||
      error instanceof MachineSnapshotError
    if (isHarmless) this.#deps.onCompactionFailed(error)
    else this.#deps.onFailed(error)
  }

  /** Purges only up to the previous compaction, so that slightly lagging followers need no snapshot. */
  async #compact(logBytes: number): Promise<void> {
    const { machine, log, runtime } = this.#settings
    const previous = this.#lastCompaction.index
    // Advance the schedule first, so that a failure is not retried after every batch.
    this.#lastCompaction = { index: previous, logBytes }
    try {
      if (machine.disk) await this.#deps.exclusive((control) => this.writeControlRecord(control))
      else await this.#capture((meta, image) => this.#store(meta, image))
      this.#hasCompactionFailed = false
    } catch (error) {
      this.#hasCompactionFailed = true
      this.#backoff.fail(runtime.now())
      throw error
    }
    const index = this.coveredIndex
    this.#lastCompaction = { index, logBytes }
    log.metadata.defer([writeReserved(replicaCompactionKey, encodeFields([index, logBytes]))])
    const through = Math.min(previous, index)
    this.purge(Math.min(through, this.#deps.limitPurge(through, logBytes)))
    await this.#removeObsoleteSnapshots()
  }

  /** Takes an image between two batches, and passes it to `use`, which must release it. */
  async #capture<T>(use: (meta: SnapshotMeta, image: MachineImage) => Promise<T>): Promise<T> {
    const { machine, hitNeverInDoubt } = this.#settings
    hitNeverInDoubt('replica.snapshot.before')
    const { used } = await this.#deps.exclusive(async (control) => {
      const position = withMinVersion(control.position, machine)
      const { index, term, version } = position
      await this.writeControlRecord(control)
      const meta = { index, term, membership: control.membership?.bytes, control: control.encode(version) }
      const image = await takeImage(machine, position)
      const used = use(meta, image)
      this.#writing = used.catch(() => undefined)
      if (!image.isPinned) await this.#writing
      return { used }
    })
    const result = await used
    hitNeverInDoubt('replica.snapshot.after')
    return result
  }

  async #store(meta: SnapshotMeta, image: MachineSnapshot): Promise<SnapshotInfo> {
    const { snapshots, log, name } = this.#settings
    let writer: SnapshotWriter | undefined
    try {
      writer = createSnapshotWriter(snapshots, meta)
      for await (const chunk of readImage(image, meta.index)) {
        if (this.#isStopped) throw new ClosedError('replica', name)
        await writeChunk(writer, chunk)
      }
      // A Paxos log recognizes the snapshot only if the decided index has reached it.
      await log.flush(meta.index)
      const info = await writer.finish()
      this.#snapshotBytes = info.bytes
      return info
    } catch (error) {
      await writer?.abort()
      throw error
    } finally {
      await releaseImage(image, meta.index)
    }
  }

  async #pin(meta: SnapshotMeta, image: MachineSnapshot): Promise<void> {
    const { log, name, runtime, observer } = this.#settings
    const startedAt = runtime.now()
    const pin: PinnedSnapshot = new PinnedSnapshot(meta, image, {
      now: () => runtime.now(),
      onError: (error) => {
        void this.#unpin(pin)
        this.#report('snapshot', error)
      },
    })
    this.#pins.add(pin)
    try {
      if (this.#isStopped) throw new ClosedError('replica', name)
      await log.flush(meta.index)
      const { bytes } = await pin.measure()
      notify(() =>
        observer.onOperation?.({ log: name, kind: 'snapshot', bytes, durationMs: runtime.now() - startedAt }),
      )
    } catch (error) {
      // A restore or a shutdown has ended the reading, which is no failure.
      if (pin.isReleased) return
      await this.#unpin(pin)
      throw error
    }
  }

  /** Never rejects. */
  async #unpin(pin: PinnedSnapshot): Promise<void> {
    const isFirst = !pin.isReleased
    await pin.release().catch((error) => isFirst && this.#report('snapshot', error))
    this.#pins.delete(pin)
  }

  async #removeObsoleteSnapshots(): Promise<void> {
    const { snapshots, log } = this.#settings
    const intact = this.#intactSnapshots()
    const { coveredIndex } = this
    // Decide by age and not by absence from `intact`, because a transient read error can keep a good snapshot
    // out of that list.
    const isObsolete = (id: string): boolean => {
      const index = parseSnapshotId(id)?.index ?? 0
      // Keep newer snapshots, because they were just received and may be about to be installed.
      if (index > coveredIndex) return false
      if (index < log.purgeBoundary.index) return true
      const successor = intact[snapshots.isKnownCorrupt(id) ? 0 : retainedSnapshots - 1]
      return successor !== undefined && id < successor.id
    }
    const ids = new Set([...snapshots.list(), ...snapshots.unusable()].map(({ id }) => id))
    const obsolete = [...ids].filter(isObsolete)
    if (obsolete.length === 0) return
    // The control record and purge that made them obsolete may still be deferred.
    await log.flush(0)
    for (const id of obsolete)
      await snapshots.remove(id).catch((error) => {
        // The store keeps it if all its successors turn out to be corrupt.
        if (!(error instanceof InvalidArgumentError)) throw error
      })
  }
}

export function decodeCompaction(bytes: Uint8Array): { index: number; logBytes: number } {
  const fields = new FieldReader(bytes)
  return { index: fields.number(), logBytes: fields.number() }
}

/** Calls the machine, and converts all but recoverable errors to `MachineFailedError`. */
export async function callMachine<T>(index: number, call: () => Awaitable<T>): Promise<T> {
  try {
    return await call()
  } catch (error) {
    throw isRecoverable(error) ? error : toMachineFailure(index, error)
  }
}
