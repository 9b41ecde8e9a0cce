/**
 * A write-back buffer in front of a `StateDisk`. Applied batches are readable immediately and are flushed in
 * the background, many per transaction (group commit). Changes that a crash loses from the buffer are
 * replayed from the log.
 */

import assert from 'node:assert/strict'
import type { Path } from '../../../base/files/index.ts'
import {
  ClosedError,
  CorruptionError,
  HoldfastError,
  toInDoubtError,
  WriteFailedError,
} from '../../../base/index.ts'
import type {
  BackendRecovery,
  ExpiryRange,
  PinnedState,
  RecoverOptions,
  RowLimit,
  RowRange,
  StateBackend,
  StateBuilder,
  StateDisk,
  StateWrites,
} from '../backend.ts'
import { viewPackedRow } from '../commands/packed-row.ts'
import type { RowChange } from '../commands/plan-batch.ts'
import { RowCounter } from '../commands/row-counter.ts'
import {
  type AppliedState,
  type ExpiryEntry,
  emptyCounts,
  keyToString,
  type Row,
  type StoredCounts,
  summarizeRow,
} from '../commands/values.ts'
import { ChangeBuffer } from './change-buffer.ts'
import { ExpiryWindow } from './expiry-window.ts'
import { LayeredState } from './layered-state.ts'

/** A flush starts when the buffer reaches this row count or size, or its oldest change reaches this age. */
const flushThreshold = { rows: 1000, bytes: 4 * 1024 * 1024, ageMs: 1000 } as const
/** Backpressure limit: writes wait for a flush once the buffer reaches this multiple of the threshold. */
const backpressureFactor = 4
/**
 * The capacity of each expiry window. A refill scans the whole change buffer, so the window holds as many
 * entries as the buffer usually does, for a constant cost per entry. That is at most 1 MiB of keys.
 */
const windowEntries = flushThreshold.rows

/** The work that outlasts `abort()`, by directory: a flush in flight, and closing the files. Recovery waits for it. */
const unfinishedAborts = new Map<string, Promise<unknown>>()

export class BufferedBackend implements StateBackend {
  readonly name: string
  readonly directory: Path
  readonly #disk: StateDisk
  #changes = new ChangeBuffer()
  #state: LayeredState | undefined
  #counts: StoredCounts = emptyCounts
  /** The next keys to collect, and the next to expire. Any number of expired keys may lie between them. */
  #oldest = new ExpiryWindow(windowEntries)
  #upcoming = new ExpiryWindow(windowEntries)
  /** The flush in progress, if any. */
  #inFlight: Promise<void> | undefined
  #timer: NodeJS.Timeout | undefined
  /** The error that left the on-disk state in doubt, or the buffer with a part of a batch. */
  #failure: unknown
  #onFailure: RecoverOptions['onFailure']
  #isClosed = false

  constructor(disk: StateDisk) {
    this.name = disk.name
    this.directory = disk.directory
    this.#disk = disk
  }

  get applied(): AppliedState {
    return this.#layered.applied
  }

  get storeId(): string {
    return this.#disk.storeId
  }

  get durable(): AppliedState {
    return this.#disk.applied
  }

  async recover(options: RecoverOptions): Promise<BackendRecovery> {
    this.#onFailure = options.onFailure
    await unfinishedAborts.get(this.directory.absolute)
    const recovery = await this.#disk.recover(options)
    this.#resetToDisk()
    return recovery
  }

  row(key: Uint8Array): Row | undefined {
    return this.#layered.row(key)
  }

  borrowRow(key: Uint8Array, keyString: string): Row | undefined {
    const change = this.#changes.get(keyString)
    if (change !== undefined) return change.row === undefined ? undefined : viewPackedRow(change.row, key)
    return this.#disk.borrowRow(key, keyString)
  }

  rows(range: RowRange, limit: RowLimit): Row[] {
    return this.#layered.rows(range, limit)
  }

  expiries(range: ExpiryRange, limit: number): ExpiryEntry[] {
    if (this.#counts.expiringKeys === 0) return []
    const window = range.from > this.applied.time ? this.#upcoming : this.#oldest
    return window.read(this.#layered, range, limit)
  }

  async waitForRoom(): Promise<void> {
    // A flush that is already in flight leaves the later changes in the buffer.
    while (this.#failure === undefined && !this.#isClosed && this.#reachesThreshold(backpressureFactor))
      await this.#flush()
  }

  async stage({ rows, after, collected }: Omit<StateWrites, 'encoded'>): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure
    if (this.#reachesThreshold(backpressureFactor)) await this.#flush()
    const changes = [...rows, ...this.#toDeletions(collected)]
    try {
      this.#change(changes, after)
    } catch (cause) {
      // The buffer may now hold a part of the batch. Fail the backend, or the timer or `close` would flush
      // it.
      this.#failure = toInDoubtError({ log: this.name, operation: 'apply' }, cause)
      throw this.#failure
    }
    if (this.#reachesThreshold(1)) this.#flushInBackground()
    else this.#scheduleFlush()
  }

  async collect(expiries: readonly ExpiryEntry[]): Promise<void> {
    // While flushes fail, as on a full disk, the buffer fills up to its backpressure limit, and writes then
    // fail too. Collection must not use up that room, so it waits for a flush at the first threshold.
    if (this.#reachesThreshold(1)) await this.#flush()
    await this.stage({ rows: new Map(), after: this.applied, collected: expiries })
  }

  counts(): StoredCounts {
    return this.#counts
  }

  async flush(): Promise<void> {
    await this.#inFlight?.catch(() => undefined)
    await this.#flush()
  }

  checkpoint(): Promise<void> {
    return this.flush()
  }

  pin(): PinnedState {
    assert(this.#isFlushed, 'only a flushed state is pinned')
    return this.#disk.pin()
  }

  build(): StateBuilder {
    const builder = this.#disk.build()
    return {
      add: (rows) => builder.add(rows),
      finish: (applied) => builder.finish(applied),
      publish: async () => {
        await this.#inFlight
        if (this.#isClosed) throw new ClosedError('store', this.name, { operation: 'replace the state' })
        builder.publish()
        this.#resetToDisk()
      },
      discard: () => builder.discard(),
    }
  }

  sizeBytes(): number {
    return this.#disk.sizeBytes()
  }

  async close(): Promise<void> {
    try {
      if (this.#state !== undefined) await this.flush()
    } finally {
      this.#markClosed()
      await this.#disk.close()
    }
  }

  abort(): void {
    this.#markClosed()
    const { absolute } = this.directory
    const finished = Promise.allSettled([unfinishedAborts.get(absolute), this.#inFlight, this.#disk.abort()])
    unfinishedAborts.set(absolute, finished)
    void finished.then(() => unfinishedAborts.get(absolute) === finished && unfinishedAborts.delete(absolute))
  }

  get #layered(): LayeredState {
    if (this.#state === undefined) throw new Error('The buffered backend is not open: call recover() first')
    return this.#state
  }

  /** Discards buffered changes and adopts the on-disk state. */
  #resetToDisk(): void {
    this.#changes = new ChangeBuffer()
    this.#oldest = new ExpiryWindow(windowEntries)
    this.#upcoming = new ExpiryWindow(windowEntries)
    this.#counts = this.#disk.counts()
    this.#state = new LayeredState(this.#disk.applied, this.#disk, this.#changes)
  }

  #toDeletions(expiries: readonly ExpiryEntry[]): [string, RowChange][] {
    return expiries.map(({ key, expireAt }) => {
      const before = this.row(key)
      if (before?.expireAt !== expireAt) {
        throw new CorruptionError({ log: this.name }, 'an expiry index entry does not match its row')
      }
      return [keyToString(key), { key, before: summarizeRow(before), after: undefined }]
    })
  }

  #change(rows: Iterable<[string, RowChange]>, applied: AppliedState): void {
    const counts = new RowCounter(this.#counts)
    for (const [keyString, change] of rows) {
      if (change.before !== undefined) counts.remove(change.before)
      if (change.after !== undefined) counts.add(change.after)
      this.#changes.add(keyString, change)
      this.#oldest.update(keyString, change)
      this.#upcoming.update(keyString, change)
    }
    this.#counts = counts.counts
    if (applied !== this.applied) this.#state = new LayeredState(applied, this.#disk, this.#changes)
  }

  #reachesThreshold(factor: number): boolean {
    return (
      this.#changes.size >= factor * flushThreshold.rows ||
      this.#changes.bytes >= factor * flushThreshold.bytes
    )
  }

  #scheduleFlush(): void {
    if (!this.#isClosed)
      this.#timer ??= setTimeout(() => this.#flushInBackground(), flushThreshold.ageMs).unref()
  }

  #flushInBackground(): void {
    // A failure has been reported. The timer retries a recoverable one, and the next write throws any other.
    this.#flush().catch(() => undefined)
  }

  /** Starts a flush, or returns the one already in progress. */
  #flush(): Promise<void> {
    this.#inFlight ??= this.#runFlush().finally(() => {
      this.#inFlight = undefined
      if (this.#failure === undefined && !this.#isFlushed) this.#scheduleFlush()
    })
    return this.#inFlight
  }

  async #runFlush(): Promise<void> {
    clearTimeout(this.#timer)
    this.#timer = undefined
    if (this.#failure !== undefined) throw this.#failure
    if (this.#isFlushed) return
    try {
      await this.#disk.write({
        applied: this.applied,
        counts: this.#counts,
        rows: this.#changes.beginFlush(),
      })
    } catch (cause) {
      const context = { log: this.name, operation: 'flush' }
      const error = cause instanceof HoldfastError ? cause : toInDoubtError(context, cause)
      this.#changes.abortFlush()
      if (!(error instanceof WriteFailedError) || error.inDoubt) this.#failure = error
      this.#onFailure?.('state_flush', error)
      throw error
    }
    this.#changes.completeFlush()
  }

  get #isFlushed(): boolean {
    return this.#changes.size === 0 && this.applied === this.#disk.applied
  }

  #markClosed(): void {
    this.#isClosed = true
    clearTimeout(this.#timer)
  }
}
