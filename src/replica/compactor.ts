/** Writes checkpoints and snapshots, and deletes the log entries and snapshots that they make obsolete. */
import assert from 'node:assert/strict'
import {
  HoldfastError,
  InvalidArgumentError,
  notify,
  PurgeRefusedError,
  reportFailure,
  SnapshotError,
  WriteFailedError,
} from '../base/index.ts'
import { encodeFields, FieldReader } from '../codec/index.ts'
import { parseSnapshotId, type SnapshotInfo, writeChunk } from '../snapshots/index.ts'
import { type ControlState, decodeControlRecord, replicaCheckpointKey } from './control-state.ts'
import { ReplicaClosedError, toMachineFailure } from './errors.ts'
import { checkSnapshotData } from './machine-output.ts'
import type { ReplicaSettings } from './options.ts'
import { matchingSnapshots } from './recovery.ts'
import { type Awaitable, type MachineSnapshot, withMinVersion } from './state-machine.ts'

/** The log metadata key of the index and cumulative log size at the last compaction. */
export const replicaCompactionKey = 'replica.compaction'
const retainedSnapshots = 2

export interface CompactorDeps {
  readonly appliedIndex: () => number
  /** Runs `task` between two batches. */
  readonly exclusive: <T>(task: (control: ControlState) => Promise<T>) => Promise<T>
  readonly limitPurge: (index: number, logBytes: number) => number
  readonly onFailed: (error: unknown) => void
}

export class Compactor {
  readonly #settings: ReplicaSettings
  readonly #deps: CompactorDeps
  #checkpointIndex = 0
  #checkpointAttemptIndex = 0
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
    this.#snapshotBytes = this.newestSnapshot()?.bytes ?? 0
    const checkpoint = machine.disk && log.metadata.getMeta(replicaCheckpointKey)
    if (checkpoint) this.#checkpointIndex = decodeControlRecord(checkpoint, name).position.index
    const compaction = log.metadata.getMeta(replicaCompactionKey)
    if (compaction) this.#lastCompaction = decodeCompaction(compaction)
  }

  /** The highest index that recovery does not need from the log (rule R3). */
  get coveredIndex(): number {
    // A received snapshot can be ahead of the machine, which then still needs the entries in between.
    const snapshotIndex = Math.min(this.newestSnapshot()?.index ?? 0, this.#deps.appliedIndex())
    return Math.max(this.#checkpointIndex, snapshotIndex)
  }

  get checkpointIndex(): number {
    return this.#checkpointIndex
  }

  /** Resolves when no snapshot is reading from the machine. */
  get machineReleased(): Promise<unknown> {
    return this.#writing
  }

  newestSnapshot(): SnapshotInfo | undefined {
    return this.#intactSnapshots()[0]
  }

  /** Starts a compaction or checkpoint in the background if one is due. */
  runIfDue({ logBytes, position }: ControlState): void {
    if (this.#queued > 0) return
    const { machine, snapshotAfterBytes, checkpointAfterEntries } = this.#settings
    const checkpointedAt = Math.max(this.#checkpointIndex, this.#checkpointAttemptIndex)
    if (logBytes - this.#lastCompaction.logBytes >= Math.max(snapshotAfterBytes, this.#snapshotBytes))
      void this.#enqueue(() => this.#compact(logBytes))
    else if (machine.disk && position.index - checkpointedAt >= checkpointAfterEntries)
      void this.#enqueue(() => this.#deps.exclusive((control) => this.checkpoint(control)))
  }

  takeSnapshot(): Promise<SnapshotInfo> {
    return this.#enqueue(async () => {
      const info = await this.#snapshot()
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
  async checkpoint(control: ControlState): Promise<void> {
    const { machine, log, name, observer, runtime, hitFailpoint } = this.#settings
    const { index } = control.position
    if (machine.disk === undefined || index === this.#checkpointIndex) return
    assert(index === this.#deps.appliedIndex(), 'a checkpoint is taken between two batches')
    this.#checkpointAttemptIndex = index
    const startedAt = runtime.now()
    // Rule R2: sync before writing the record, so that it is never ahead of the machine's durable state.
    const record = control.encode()
    hitFailpoint('replica.checkpoint.captured')
    await callMachine(index, () => machine.disk?.sync())
    hitFailpoint('replica.checkpoint.synced')
    log.metadata.defer([{ kind: 'setMeta', key: replicaCheckpointKey, value: record }], 'set_metadata')
    this.#checkpointIndex = index
    hitFailpoint('replica.checkpoint.written')
    notify(() =>
      observer.onOperation?.({
        log: name,
        kind: 'replica_checkpoint',
        durationMs: runtime.now() - startedAt,
      }),
    )
  }

  purge(index: number): void {
    const { log, name, hitFailpoint } = this.#settings
    if (log.purge === undefined || index <= log.purgeBoundary.index) return
    if (index > this.coveredIndex) throw new PurgeRefusedError(name, index, this.coveredIndex)
    hitFailpoint('replica.purge.before')
    log.purge({ index, term: log.term(index) }, index <= this.#checkpointIndex ? 'checkpoint' : 'snapshot')
    hitFailpoint('replica.purge.after')
  }

  /** Aborts any snapshot in progress, and resolves when background work has ended. */
  stop(): Promise<unknown> {
    this.#isStopped = true
    return this.#queue
  }

  #intactSnapshots(): SnapshotInfo[] {
    return matchingSnapshots(this.#settings).filter(({ id }) => !this.#settings.snapshots.isKnownCorrupt(id))
  }

  #enqueue<T>(
    task: () => Promise<T>,
    operation: 'replica_checkpoint' | 'snapshot' = this.#settings.machine.disk
      ? 'replica_checkpoint'
      : 'snapshot',
  ): Promise<T> {
    const { observer, name } = this.#settings
    this.#queued += 1
    const result = this.#queue.then(task).finally(() => {
      this.#queued -= 1
    })
    this.#queue = result.catch((error) => {
      if (this.#isStopped) return
      reportFailure(observer, { log: name, store: 'replica', operation, error })
      if (!isRecoverable(error) && !(error instanceof SnapshotError)) this.#deps.onFailed(error)
    })
    return result
  }

  /** Purges only up to the previous compaction, so that slightly lagging followers need no snapshot. */
  async #compact(logBytes: number): Promise<void> {
    const { machine, log } = this.#settings
    const previous = this.#lastCompaction.index
    // Advance the schedule first, so that a failure is not retried after every batch.
    this.#lastCompaction = { index: previous, logBytes }
    if (machine.disk) await this.#deps.exclusive((control) => this.checkpoint(control))
    else await this.#snapshot()
    const index = this.coveredIndex
    this.#lastCompaction = { index, logBytes }
    log.metadata.defer(
      [{ kind: 'setMeta', key: replicaCompactionKey, value: encodeFields([index, logBytes]) }],
      'set_metadata',
    )
    const through = Math.min(previous, index)
    this.purge(Math.min(through, this.#deps.limitPurge(through, logBytes)))
    await this.#removeObsoleteSnapshots()
  }

  async #snapshot(): Promise<SnapshotInfo> {
    const { machine, hitFailpoint } = this.#settings
    hitFailpoint('replica.snapshot.before')
    const { written } = await this.#deps.exclusive(async (control) => {
      const position = withMinVersion(control.position, machine)
      await this.checkpoint(control)
      const image = await callMachine(position.index, () => machine.snapshot(position))
      const written = this.#write(control, image, position.version).finally(() =>
        callMachine(position.index, () => image?.release?.()),
      )
      this.#writing = written.catch(() => undefined)
      if (image?.blocksApply) await this.#writing
      return { written }
    })
    const info = await written
    this.#snapshotBytes = info.bytes
    hitFailpoint('replica.snapshot.after')
    return info
  }

  async #write(control: ControlState, image: MachineSnapshot, dataVersion: number): Promise<SnapshotInfo> {
    const { snapshots, log, name } = this.#settings
    const { index, term } = control.position
    const writer = snapshots.create({
      index,
      term,
      membership: control.membership?.bytes,
      control: control.encode(dataVersion),
    })
    try {
      for await (const chunk of checkSnapshotData(image)) {
        if (this.#isStopped) throw new ReplicaClosedError(name)
        if (!(chunk instanceof Uint8Array))
          throw new TypeError('snapshot data must consist of Uint8Array chunks')
        await writeChunk(writer, chunk)
      }
      // A Paxos log recognizes the snapshot only if the decided index has reached it.
      await log.flush(index)
      return await writer.finish()
    } catch (error) {
      await writer.abort()
      throw error instanceof HoldfastError ? error : toMachineFailure(index, error)
    }
  }

  async #removeObsoleteSnapshots(): Promise<void> {
    const { snapshots, log } = this.#settings
    const intact = this.#intactSnapshots()
    const { coveredIndex } = this
    // Judge by age, because a snapshot may be missing from `intact` only through a transient read error.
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
    // The checkpoint and purge that made them obsolete may still be deferred.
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

/** Returns whether a write failed without any effect, so that it can be retried. */
export function isRecoverable(error: unknown): boolean {
  return error instanceof WriteFailedError && !error.inDoubt
}

/** Calls the machine, and converts all but recoverable errors to `MachineFailedError`. */
export async function callMachine<T>(index: number, call: () => Awaitable<T>): Promise<T> {
  try {
    return await call()
  } catch (error) {
    throw isRecoverable(error) ? error : toMachineFailure(index, error)
  }
}
