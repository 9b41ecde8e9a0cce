/**
 * A state in memory. What each batch did is added to a journal, and flushed in the background. When the journal has grown as large as the
 * state, all of it is written down in a checkpoint, beside everything else, so that the journal before it can go.
 *
 * After a crash the state is as it was after some batch: the last one that was durable, or a later one.
 */

import { setImmediate } from 'node:timers/promises'
import type { FailpointRegistry } from '../../../failpoints/index.ts'
import {
  asCleanRefusal,
  checkDirectory,
  fileStateSites,
  LogClosedError,
  notify,
  reasonOf,
  type StoreObserver,
} from '../../base/index.ts'
import { type FileSystem, type OwnerLock, Path } from '../../files/index.ts'
import {
  checkSegmentBytes,
  claimJournal,
  fileBytesFor,
  findJournal,
  type JournalPlace,
  listSegments,
  type StoreOptions,
} from '../../journal/index.ts'
import type {
  BackendRecovery,
  LeaseRange,
  PinnedState,
  RowLimit,
  RowRange,
  StateBackend,
  StateBuilder,
  StateWrites,
} from '../backend.ts'
import type { AppliedState, Lease, Row, StateFormat, StateHead, StoredCounts } from '../core/values.ts'
import { bytesOf, type Checkpoint, encodeBaseline } from './baseline.ts'
import { CheckpointFiles } from './checkpoint-files.ts'
import { FileStateBuilder } from './file-state-builder.ts'
import { MapState } from './map-state.ts'
import { recoverState } from './recover-state.ts'
import { StateJournal } from './state-journal.ts'

export interface FilesBackendOptions extends StoreOptions {
  readonly name?: string | undefined
  readonly failpoints?: FailpointRegistry | undefined
  readonly observer?: StoreObserver | undefined
}

/** For fewer of them no checkpoint is written, however small the state is. */
const segmentsPerCheckpoint = 4
/** What was applied is flushed after so long, also when nobody asks for it. */
const flushAfterMs = 1000

export class FilesBackend implements StateBackend {
  readonly name: string
  readonly directory: string
  readonly fileSystem: FileSystem
  readonly #path: Path
  readonly #options: FilesBackendOptions
  readonly #checkpoints: CheckpointFiles
  /** Ends the checkpoint that is being written. */
  readonly #ending = new AbortController()
  #journal!: StateJournal
  #state = new MapState()
  #durable: AppliedState = this.#state.head.applied
  #checkpointing: Promise<void> | undefined
  /** The segment in which the last checkpoint was begun, whatever came of it. */
  #attempted = 0
  /** The last flush that nobody asked for. */
  #flushing: Promise<void> | undefined
  #cancelFlushTimer: (() => void) | undefined
  #isOpen = false

  /** Nothing is touched before {@link recover}. @throws {InvalidArgumentError} an option is out of its range */
  constructor(directory: string, options: FilesBackendOptions = {}) {
    const { name = 'state', failpoints, segmentBytes } = options
    checkDirectory(directory)
    checkSegmentBytes(segmentBytes)
    failpoints?.declare(fileStateSites)
    this.name = name
    this.#path = new Path(directory, options.fileSystem)
    this.directory = this.#path.absolute
    this.fileSystem = this.#path.fileSystem
    this.#options = options
    this.#checkpoints = new CheckpointFiles(this.#path, name, failpoints)
  }

  get head(): StateHead {
    return this.#state.head
  }

  get format(): StateFormat {
    return this.#journal.baseline.format
  }

  get durable(): AppliedState {
    return this.#durable
  }

  async recover(format: StateFormat): Promise<BackendRecovery> {
    const log = this.name
    const directory = this.#path
    const { create = false, allowUnlocked } = this.#options
    try {
      const isNew = listSegments(directory).length === 0
      const lock = claimJournal(directory, {
        log,
        kind: 'state machine',
        create,
        allowUnlocked,
        fileBytes: () => this.#fileBytes(0),
        baseline: () => encodeBaseline({ format, from: { sequence: 1, offset: 0 } }),
      })
      try {
        return { isNew, ...(await this.#recover(format, lock)) }
      } catch (error) {
        if (this.#isOpen) this.abandon()
        else lock.release()
        throw error
      }
    } catch (cause) {
      throw asCleanRefusal({ log, operation: 'open' }, cause)
    }
  }

  row(key: Uint8Array): Row | undefined {
    return this.#state.row(key)
  }

  rowToPlan(key: Uint8Array, text: string): Row | undefined {
    return this.#state.rowToPlan(key, text)
  }

  rows(range: RowRange, limit: RowLimit): Row[] {
    return this.#state.rows(range, limit)
  }

  leases(range: LeaseRange, limit: number): Lease[] {
    return this.#state.leases(range, limit)
  }

  counts(): StoredCounts {
    return this.#state.counts
  }

  pin(): PinnedState {
    return this.#state.pin()
  }

  write({ after, encoded, rows, collected }: StateWrites): void | Promise<void> {
    const { sequence } = this.#journal.end
    this.#journal.addBatch(encoded)
    for (const [text, { key, after: row }] of rows) {
      if (row === undefined) this.#state.remove(key)
      else this.#state.put(row, text)
    }
    this.collect(collected)
    this.#state.setHead(after)
    this.#cancelFlushTimer ??= this.fileSystem.clock.setTimer(flushAfterMs, () => this.#flushInBackground())
    if (this.#journal.end.sequence !== sequence) return this.#onSegmentFilled()
    // A caller that never waits for anything else must not keep a checkpoint from being written.
    if (this.#checkpointing !== undefined) return setImmediate()
  }

  /** In memory alone: what comes back from the journal has expired all the same. */
  collect(leases: readonly Lease[]): void {
    for (const lease of leases) this.#state.collect(lease)
  }

  sync(): Promise<void> {
    return this.#flush('sync')
  }

  async checkpoint(): Promise<void> {
    await this.#checkpointed()
    await this.#startCheckpoint()
  }

  build(): StateBuilder {
    return new FileStateBuilder({
      write: (state) => this.#writeCheckpoint(state),
      use: async (state, checkpoint) => {
        await this.#checkpointed()
        await this.#use(checkpoint, this.#journal.end)
        this.#state.releaseFile()
        this.#state = state
        this.#durable = state.head.applied
      },
      remove: (checkpoint) => this.#checkpoints.remove(checkpoint),
    })
  }

  sizeBytes(): number {
    return this.#journal.fileBytes + this.#checkpointBytes
  }

  async close(): Promise<void> {
    if (!this.#isOpen) return
    this.#end()
    await this.#checkpointed()
    try {
      await this.#flush('close')
      this.#journal.close()
    } catch {
      // What cannot be written now is applied again from the log.
      this.#journal.abandon()
    }
  }

  abandon(): void {
    if (!this.#isOpen) return
    this.#end()
    this.#journal.abandon()
  }

  async #recover(format: StateFormat, lock: OwnerLock): Promise<Omit<BackendRecovery, 'isNew'>> {
    const log = this.name
    const directory = this.#path
    const { failpoints } = this.#options
    const place = { directory, log, checkpoints: this.#checkpoints }
    const found = await recoverState(place, findJournal(directory, { log, kind: 'state machine' }), format)
    const fileBytes = (usedBytes: number): number => this.#fileBytes(usedBytes)
    try {
      this.#journal = new StateJournal(found, { ...place, lock, fileBytes, failpoints })
    } catch (error) {
      found.state.release()
      throw error
    }
    this.#isOpen = true
    this.#state = found.state
    this.#durable = found.state.head.applied
    this.#attempted = found.baseline.from.sequence
    return {
      replayedEntries: found.replayedEntries,
      discardedTail: found.journal.discardedTail,
      removed: this.#checkpoints.tidy(found.baseline.checkpoint),
    }
  }

  #fileBytes(usedBytes: number): number {
    return this.#options.segmentBytes ?? fileBytesFor(this.#path, usedBytes)
  }

  get #checkpointBytes(): number {
    const { checkpoint } = this.#journal.baseline
    return checkpoint === undefined ? 0 : bytesOf(checkpoint)
  }

  async #flush(operation: string): Promise<void> {
    const { applied } = this.#state.head
    await this.#journal.flush(operation)
    this.#durable = applied
  }

  #flushInBackground(): void {
    this.#cancelFlushTimer?.()
    this.#cancelFlushTimer = undefined
    // The journal keeps what went wrong, for whoever writes next.
    this.#flushing = this.#flush('flush').catch(() => undefined)
  }

  /** Waits for the flush before this one, so that no more than two segments wait in memory, and for a file for the next. */
  async #onSegmentFilled(): Promise<void> {
    const segments = this.#journal.end.sequence - this.#attempted
    const isDue = segments >= segmentsPerCheckpoint && this.#journal.usedBytes > this.#checkpointBytes
    if (isDue && this.#checkpointing === undefined) this.#startCheckpoint().catch(() => undefined)
    const before = this.#flushing
    this.#flushInBackground()
    await before
    await this.#journal.nextReady()
  }

  #startCheckpoint(): Promise<void> {
    this.#checkpointing = this.#takeCheckpoint().finally(() => {
      this.#checkpointing = undefined
    })
    return this.#checkpointing
  }

  /** Resolves when no checkpoint is being written. */
  async #checkpointed(): Promise<void> {
    await this.#checkpointing?.catch(() => undefined)
  }

  async #takeCheckpoint(): Promise<void> {
    const { name: log } = this
    const { observer } = this.#options
    const startedAt = performance.now()
    const from = this.#journal.end
    this.#attempted = from.sequence
    try {
      const checkpoint = await this.#writeDown()
      // All of it was read for that: the last checkpoint's file can go.
      this.#state.releaseFile()
      await this.#use(checkpoint, from)
      const durationMs = performance.now() - startedAt
      notify(() => observer?.onCheckpoint?.({ log, durationMs, bytes: bytesOf(checkpoint) }))
    } catch (error) {
      const durationMs = performance.now() - startedAt
      if (!this.#ending.signal.aborted)
        notify(() => observer?.onCheckpointFailure?.({ log, durationMs, reason: reasonOf(error), error }))
      throw error
    }
  }

  async #writeDown(): Promise<Checkpoint> {
    const state = this.#state.pin()
    try {
      return await this.#writeCheckpoint(state)
    } finally {
      state.release()
    }
  }

  async #writeCheckpoint(state: MapState): Promise<Checkpoint> {
    try {
      return await this.#checkpoints.write(state, this.#ending.signal)
    } catch (cause) {
      throw asCleanRefusal({ log: this.name, operation: 'checkpoint' }, cause)
    }
  }

  async #use(checkpoint: Checkpoint, from: JournalPlace): Promise<void> {
    this.#ending.signal.throwIfAborted()
    this.#journal.use(checkpoint, from)
    await this.#flush('checkpoint')
  }

  #end(): void {
    this.#isOpen = false
    this.#state.releaseFile()
    this.#cancelFlushTimer?.()
    this.#ending.abort(new LogClosedError(this.name, 'write a checkpoint'))
  }
}
