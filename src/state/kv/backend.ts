/**
 * Storage interfaces for the key-value store. A backend only stores rows. `KeyValueStore` validates and
 * plans batches, hides expired keys, serializes writes, and creates and installs snapshots.
 *
 * Every backend follows these rules:
 * - Atomicity: rows and `applied` change together in one synchronous step at the end of a write. A failed
 *   write leaves the readable state unchanged.
 * - Expiry: reads include expired rows, because a backend does not interpret the clock.
 * - Ownership: the caller may reuse buffers passed to `write` once it completes. Buffers passed to a builder
 *   are never modified. Returned buffers belong to the caller unless documented as borrowed.
 * - Concurrency: methods that may return a promise are called one at a time. Reads from a pin may run
 *   concurrently with any other call.
 */

import type { Path } from '../../base/files/index.ts'
import type { DiscardedTail } from '../../base/index.ts'
import type { PackedRow } from './commands/packed-row.ts'
import type { BatchPlan, PlanReader } from './commands/plan-batch.ts'
import type { AppliedState, ExpiryEntry, Row, StoredCounts } from './commands/values.ts'

/** A half-open range of keys, in byte order. */
export interface RowRange {
  /** Inclusive lower bound. Default: unbounded. */
  readonly from?: Uint8Array | undefined
  /** Exclusive upper bound. Default: unbounded. */
  readonly to?: Uint8Array | undefined
  /** Whether to iterate in descending key order. Default: false. */
  readonly reverse?: boolean | undefined
}

export interface RowLimit {
  /** Maximum number of rows, at least 1. */
  readonly rows: number
  /** Soft limit on key and value bytes. The row that reaches the limit is the last one returned. */
  readonly bytes: number
}

export interface ExpiryRange {
  /** Inclusive lower bound on `expireAt`. */
  readonly from: number
  /** Exclusive upper bound on `expireAt`. May be `Infinity`. */
  readonly to: number
}

/** Read access to a state. */
export interface StateReader {
  /** Current position. The object is replaced on every change, so it can be compared by identity. */
  readonly applied: AppliedState
  /** @throws {CorruptionError} If the stored row is corrupt. */
  row(key: Uint8Array): Row | undefined
  /** @throws {CorruptionError} If a stored row is corrupt. */
  rows(range: RowRange, limit: RowLimit): Row[]
  /** Returns up to `limit` entries of the expiry index, ordered by expiry time and then key. */
  expiries(range: ExpiryRange, limit: number): ExpiryEntry[]
}

/** A point-in-time view. Release it promptly, because it keeps deleted data from being reclaimed. */
export interface PinnedState {
  readonly applied: AppliedState
  readonly counts: StoredCounts
  /**
   * Visits rows in ascending key order, starting at `from`, until `visit` returns false. Rows are borrowed,
   * because copying would dominate the cost of a full scan: a value is valid only until `visit` returns, and
   * a key until the state changes. `visit` must not modify the state.
   *
   * @returns The key for which `visit` returned false, or `undefined` if all rows were visited.
   * @throws {CorruptionError} If a stored row is corrupt.
   */
  forEachRow(from: Uint8Array | undefined, visit: (row: Row) => boolean): Uint8Array | undefined
  /** Releases the pin. Idempotent. */
  release(): void
}

/** The writes of one batch. */
export interface StateWrites extends Pick<BatchPlan, 'after' | 'encoded' | 'rows'> {
  /**
   * Rows that are expired at the clock of `after` and do not appear in `rows`. Deleting them is invisible to
   * readers, so a backend may skip the deletion if it would cost extra I/O.
   */
  readonly collected: readonly ExpiryEntry[]
}

/** The result of opening a backend. */
export interface BackendRecovery {
  /** The torn write that recovery discarded, if any. */
  readonly discardedTail?: DiscardedTail | undefined
}

/** Builds a replacement state while the current one stays in use. */
export interface StateBuilder {
  /**
   * Adds rows. Keys must be strictly ascending across all calls. The bytes are valid only until the call
   * completes, so the builder must copy any that it retains.
   */
  add(rows: readonly Row[]): void | Promise<void>
  /** Makes the added rows and their position durable, without activating the new state. */
  finish(applied: AppliedState): void | Promise<void>
  /**
   * Atomically replaces the current state with the new one. The switch is durable when the call completes.
   * Existing pins continue to read the old state.
   *
   * @throws {WriteFailedError} If `inDoubt` is set, the switch happened but may not be durable. Otherwise the
   *   old state is still active.
   */
  publish(): void | Promise<void>
  /** Deletes the new state. Has no effect after `publish`. */
  discard(): void | Promise<void>
}

export interface RecoverOptions {
  /** Whether to create an empty state if none exists. */
  readonly create: boolean
  /** The owner to record in a new state. */
  readonly storeId: string
  /** Receives every later failure of a flush or checkpoint, because in the background no caller does. */
  readonly onFailure?: (operation: 'state_flush' | 'checkpoint', error: unknown) => void
  /** Aborted when the store starts to close, to release the operations that failpoints hold. */
  readonly closing?: AbortSignal
}

export interface StateBackend extends StateReader, Pick<PlanReader, 'borrowRow'> {
  /** Name used in errors and metrics. */
  readonly name: string
  readonly directory: Path
  /** ID of the log that owns the state, fixed at creation. Empty for a standalone store. */
  readonly storeId: string
  /** Last applied position that would survive a power failure. */
  readonly durable: AppliedState
  /**
   * Locks the directory and opens the existing state, or creates an empty one. Must be called
   * once, before any other method.
   *
   * @throws {LogLockedError} If the directory is already in use.
   * @throws {CorruptionError} If the stored state is corrupt.
   * @throws {FormatVersionError} If the stored state has an unsupported format version.
   * @throws {WriteFailedError} If a write fails.
   * @throws {IdentityMismatchError} If the directory holds the other backend's state.
   */
  recover(options: RecoverOptions): BackendRecovery | Promise<BackendRecovery>
  /**
   * Applies the writes of a batch atomically. They are readable when the call completes and become durable
   * later; see `durable`.
   *
   * @throws {WriteFailedError} If `inDoubt` is set, the backend must not be used again. Otherwise nothing was
   *   written.
   */
  stage(writes: StateWrites): void | Promise<void>
  /** Waits for whatever the next `stage` would wait for. Fails like `stage`. */
  waitForRoom?(): Promise<void>
  /** Deletes expired rows returned by `expiries`. Does not change `applied`. Fails like `stage`. */
  collect(expiries: readonly ExpiryEntry[]): void | Promise<void>
  counts(): StoredCounts
  /** Makes all previous writes durable. */
  flush(): void | Promise<void>
  /** Writes a checkpoint of the entire state. Equivalent to `flush` in a backend without checkpoints. */
  checkpoint(): void | Promise<void>
  /** Returns a view of the current state that stays valid until it is released. Call `flush` first. */
  pin(): PinnedState
  /** Starts a new state with the same owner. */
  build(): StateBuilder | Promise<StateBuilder>
  /** Returns the total size of the backend's files, for monitoring. */
  sizeBytes(): number
  /** Flushes, waits for pins, and unlocks the directory. If the flush fails, it does the rest and throws. */
  close(): void | Promise<void>
  /** Unlocks the directory immediately without writing anything, as SIGKILL would. Idempotent. */
  abort(): void
}

/** A buffered update or deletion of one row. */
export interface BufferedRow {
  /** Expiry time of the row on disk, if any. Used to delete its old entry from the expiry index. */
  readonly storedExpiry: number | undefined
  readonly expireAt: number | undefined
  /** New row, or `undefined` for a deletion. */
  readonly row: PackedRow | undefined
}

/** All changes since the previous flush. */
export interface FlushBatch {
  readonly applied: AppliedState
  readonly counts: StoredCounts
  /** Changed rows, indexed by `keyToString(key)`. */
  readonly rows: ReadonlyMap<string, BufferedRow>
}

/** A builder that publishes synchronously, so that the write buffer can be dropped in the same step. */
export interface DiskBuilder extends StateBuilder {
  publish(): undefined
}

/** On-disk state that is written in large transactions. `BufferedBackend` adapts it to `StateBackend`. */
export interface StateDisk
  extends Omit<StateBackend, 'durable' | 'stage' | 'collect' | 'flush' | 'checkpoint' | 'build' | 'abort'> {
  build(): DiskBuilder
  /** Like {@link StateBackend.abort}. A returned promise resolves when the files are closed. */
  abort(): Promise<unknown> | undefined
  /**
   * Writes the changes atomically. They are durable and readable by the time the promise resolves.
   *
   * @throws {WriteFailedError} If `inDoubt` is set, the disk must not be used again. Otherwise nothing was
   *   written.
   */
  write(batch: FlushBatch): Promise<void>
}
