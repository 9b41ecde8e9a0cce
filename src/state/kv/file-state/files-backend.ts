/**
 * The backend of `FileStateMachine`. It holds the state in memory, appends the effects of each batch to a
 * journal, and flushes the journal in the background. When the journal outgrows the last checkpoint, a new
 * checkpoint is written in the background so that older segments can be freed.
 *
 * Recovery always ends on a batch boundary, at or after the last durable batch.
 */

import type { FailpointRegistry } from '../../../../failpoints/index.ts'
import { guardDirectory, type OwnerLock, Path } from '../../../base/files/index.ts'
import {
  type BackgroundReporter,
  backgroundReporter,
  ClosedError,
  checkDirectory,
  nextTurn,
  notify,
  type StoreObserver,
  toRecoverableError,
} from '../../../base/index.ts'
import {
  checkSegmentBytes,
  claimJournal,
  findJournal,
  type JournalPosition,
  type StoreOptions,
} from '../../../storage/journal/index.ts'
import type {
  BackendRecovery,
  ExpiryRange,
  RecoverOptions,
  RowLimit,
  RowRange,
  StateBackend,
  StateBuilder,
  StateWrites,
} from '../backend.ts'
import type { AppliedState, ExpiryEntry, Row, StoredCounts } from '../commands/values.ts'
import { encodeBatchRecord } from './batch-record.ts'
import { CheckpointFiles } from './checkpoint-files.ts'
import { FileStateBuilder } from './file-state-builder.ts'
import { MemoryState } from './memory-state.ts'
import { recoverState } from './recover-state.ts'
import { type Checkpoint, encodeRecoveryPoint, fileStateVersion } from './recovery-point.ts'
import { StateJournal } from './state-journal.ts'

export interface FilesBackendOptions extends Omit<StoreOptions, 'create'> {
  readonly name?: string | undefined
  readonly failpoints?: FailpointRegistry | undefined
  readonly observer?: StoreObserver | undefined
}

/** Minimum number of segments between automatic checkpoints, however small the state is. */
const minSegmentsPerCheckpoint = 4
/** Delay between a write and the background flush that makes it durable. */
const flushAfterMs = 1000

export class FilesBackend implements StateBackend {
  readonly name: string
  readonly directory: Path
  readonly #options: FilesBackendOptions
  readonly #report: BackgroundReporter
  #checkpoints!: CheckpointFiles
  /** Aborted on close, to cancel a checkpoint in progress. */
  readonly #closing = new AbortController()
  #journal!: StateJournal
  #onFailure: RecoverOptions['onFailure']
  #state = new MemoryState()
  #durable: AppliedState = this.#state.applied
  #checkpointing: Promise<void> | undefined
  /** The segment in which the last checkpoint attempt started, whether or not it succeeded. */
  #lastCheckpointSegment = 0
  /** The most recent background flush. */
  #flushing: Promise<void> | undefined
  #cancelFlushTimer: (() => void) | undefined
  #isOpen = false

  /**
   * Validates the options. No I/O happens before {@link recover}.
   *
   * @throws {InvalidArgumentError} If an option is out of range.
   */
  constructor(directory: string, options: FilesBackendOptions = {}) {
    const { name, segmentBytes } = options
    checkDirectory(directory)
    checkSegmentBytes(segmentBytes)
    this.directory = new Path(directory, options.fileSystem)
    this.name = name ?? this.directory.absolute
    this.#options = options
    this.#report = backgroundReporter(options.observer, { log: this.name, store: 'state' })
  }

  get applied(): AppliedState {
    return this.#state.applied
  }

  get storeId(): string {
    return this.#journal.recoveryPoint.storeId
  }

  get durable(): AppliedState {
    return this.#durable
  }

  async recover({ create, storeId, onFailure, closing }: RecoverOptions): Promise<BackendRecovery> {
    this.#onFailure = onFailure
    const log = this.name
    const { directory } = this
    const { allowUnlocked } = this.#options
    try {
      const lock = claimJournal(directory, {
        log,
        kind: 'state machine',
        create,
        allowUnlocked,
        segmentBytes: this.#options.segmentBytes,
        segmentSummary: () =>
          encodeRecoveryPoint({ version: fileStateVersion, storeId, from: { sequence: 1, offset: 0 } }),
        report: this.#report,
      })
      try {
        return await this.#recover(lock, closing)
      } catch (error) {
        if (this.#isOpen) this.abort()
        else lock.release()
        throw error
      }
    } catch (cause) {
      throw toRecoverableError({ log, operation: 'open' }, cause)
    }
  }

  row(key: Uint8Array): Row | undefined {
    return this.#state.row(key)
  }

  borrowRow(key: Uint8Array, text: string): Row | undefined {
    return this.#state.borrowRow(key, text)
  }

  rows(range: RowRange, limit: RowLimit): Row[] {
    return this.#state.rows(range, limit)
  }

  expiries(range: ExpiryRange, limit: number): ExpiryEntry[] {
    return this.#state.expiries(range, limit)
  }

  counts(): StoredCounts {
    return this.#state.counts
  }

  pin(): MemoryState {
    return this.#state.pin()
  }

  stage({ after, encoded, rows, collected }: StateWrites): void | Promise<void> {
    const { sequence } = this.#journal.end
    this.#journal.addBatch(encodeBatchRecord(this.applied, after, encoded))
    for (const [text, { key, after: row }] of rows) {
      if (row === undefined) this.#state.remove(key)
      else this.#state.put(row, text)
    }
    this.collect(collected)
    this.#state.setApplied(after)
    this.#cancelFlushTimer ??= this.directory.fileSystem.clock.setTimer(flushAfterMs, () =>
      this.#flushInBackground(),
    )
    if (this.#journal.end.sequence !== sequence) return this.#onSegmentFilled()
    // Yield to the event loop, so that a caller writing in a tight loop cannot starve the checkpoint.
    if (this.#checkpointing !== undefined) return nextTurn()
  }

  /** Removes expired rows without journaling. Recovery may restore them, but they will still be expired. */
  collect(entries: readonly ExpiryEntry[]): void {
    for (const entry of entries) this.#state.collect(entry)
  }

  flush(): Promise<void> {
    return this.#flush('flush')
  }

  async checkpoint(): Promise<void> {
    await this.#waitForCheckpoint()
    await this.#startCheckpoint()
  }

  build(): StateBuilder {
    return new FileStateBuilder({
      write: (state) => this.#writeCheckpoint(state),
      activate: async (state, checkpoint) => {
        await this.#waitForCheckpoint()
        await this.#activate(checkpoint, this.#journal.end)
        this.#state = state
        this.#durable = state.applied
      },
      remove: (checkpoint) => {
        // After an abort, the name may belong to the directory's next owner.
        if (this.#isOpen) this.#checkpoints.remove(checkpoint)
      },
    })
  }

  sizeBytes(): number {
    return this.#journal.fileBytes + this.#checkpointBytes
  }

  async close(): Promise<void> {
    if (!this.#isOpen) return
    this.#stop()
    await this.#waitForCheckpoint()
    try {
      await this.#journal.flush('close')
      this.#durable = this.#state.applied
      this.#journal.close()
    } catch (error) {
      this.#onFailure?.('state_flush', error)
      this.#journal.abort()
      throw error
    }
  }

  abort(): void {
    if (!this.#isOpen) return
    this.#stop()
    this.#journal.abort()
  }

  async #recover(lock: OwnerLock, closing: AbortSignal | undefined): Promise<BackendRecovery> {
    const log = this.name
    const directory = guardDirectory(this.directory)
    const { failpoints } = this.#options
    this.#checkpoints = new CheckpointFiles(directory, log, failpoints, closing, this.#report)
    const context = { directory, log, checkpoints: this.#checkpoints }
    const recovered = await recoverState(context, findJournal(directory, { log, kind: 'state machine' }))
    const { segmentBytes } = this.#options
    this.#journal = new StateJournal(recovered, {
      ...context,
      lock,
      segmentBytes,
      failpoints,
      closing,
      report: this.#report,
    })
    this.#isOpen = true
    this.#state = recovered.state
    this.#durable = recovered.state.applied
    this.#lastCheckpointSegment = recovered.recoveryPoint.from.sequence
    this.#checkpoints.removeOrphans(recovered.recoveryPoint.checkpoint)
    return { discardedTail: recovered.journal.discardedTail }
  }

  get #checkpointBytes(): number {
    return this.#journal.recoveryPoint.checkpoint?.bytes ?? 0
  }

  async #flush(operation: string): Promise<void> {
    const { applied } = this.#state
    try {
      await this.#journal.flush(operation)
    } catch (error) {
      this.#onFailure?.('state_flush', error)
      throw error
    }
    this.#durable = applied
  }

  #flushInBackground(): void {
    this.#cancelFlushTimer?.()
    this.#cancelFlushTimer = undefined
    // A failure has been reported, and the journal refuses the next write.
    this.#flushing = this.#flush('flush').catch(() => undefined)
  }

  /**
   * Starts a flush, and a checkpoint if one is due. Applies backpressure by waiting for the previous flush,
   * which limits buffered data to two segments, and for the next segment file to be ready.
   */
  async #onSegmentFilled(): Promise<void> {
    const segments = this.#journal.end.sequence - this.#lastCheckpointSegment
    const isDue = segments >= minSegmentsPerCheckpoint && this.#journal.usedBytes > this.#checkpointBytes
    // A checkpoint reports its own failure.
    if (isDue && this.#checkpointing === undefined) this.#startCheckpoint().catch(() => undefined)
    const previousFlush = this.#flushing
    this.#flushInBackground()
    await previousFlush
    await this.#journal.nextReady()
  }

  #startCheckpoint(): Promise<void> {
    this.#checkpointing = this.#takeCheckpoint().finally(() => {
      this.#checkpointing = undefined
    })
    return this.#checkpointing
  }

  /** Waits for any checkpoint in progress, ignoring its outcome. */
  async #waitForCheckpoint(): Promise<void> {
    await this.#checkpointing?.catch(() => undefined)
  }

  async #takeCheckpoint(): Promise<void> {
    const { name: log } = this
    const { observer } = this.#options
    const startedAt = performance.now()
    const from = this.#journal.end
    this.#lastCheckpointSegment = from.sequence
    try {
      const checkpoint = await this.#writeCurrentState()
      await this.#activate(checkpoint, from)
      const durationMs = performance.now() - startedAt
      notify(() => observer?.onOperation?.({ log, kind: 'checkpoint', durationMs, bytes: checkpoint.bytes }))
    } catch (error) {
      if (!this.#closing.signal.aborted) this.#onFailure?.('checkpoint', error)
      throw error
    }
  }

  async #writeCurrentState(): Promise<Checkpoint> {
    const state = this.#state.pin()
    try {
      return await this.#writeCheckpoint(state)
    } finally {
      state.release()
    }
  }

  async #writeCheckpoint(state: MemoryState): Promise<Checkpoint> {
    try {
      return await this.#checkpoints.write(state, this.#closing.signal)
    } catch (cause) {
      throw toRecoverableError({ log: this.name, operation: 'checkpoint' }, cause)
    }
  }

  async #activate(checkpoint: Checkpoint, from: JournalPosition): Promise<void> {
    this.#closing.signal.throwIfAborted()
    this.#journal.activate(checkpoint, from)
    await this.#flush('checkpoint')
  }

  #stop(): void {
    this.#isOpen = false
    this.#cancelFlushTimer?.()
    this.#closing.abort(new ClosedError('store', this.name, { operation: 'write a checkpoint' }))
  }
}
