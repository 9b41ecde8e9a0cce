/** The backend-independent interface of the key-value store. See `docs/state-machine.md`. */

import type { UnusableSnapshot } from '../raft/index.ts'
import type { BackendRecovery } from './backend.ts'
import type { ApplyEntry } from './core/check-batch.ts'
import type { ApplyResult } from './core/plan-batch.ts'
import type { AppliedMembership, AppliedState } from './core/values.ts'
import type { SnapshotInstall, SnapshotManifest, SnapshotSource } from './snapshots/manifest.ts'

/** Lifecycle state. A store is `created` until it is opened. A `failed` store must be closed and reopened. */
export type StateMachineState = 'created' | 'running' | 'stopped' | 'failed' | 'closed'

/** The result of `open()`. */
export interface RecoveryInfo extends BackendRecovery {
  readonly applied: AppliedState
  readonly durationMs: number
  /** Snapshots known to be unusable. Recovery does not read snapshot data, so there may be others. */
  readonly unusableSnapshots: readonly UnusableSnapshot[]
}

/** A value and its metadata. The bytes are a copy that the caller owns. */
export interface ReadValue {
  readonly value: Uint8Array
  /** Index of the entry that created the key. */
  readonly createIndex: number
  /** Index of the entry that last wrote the value. */
  readonly modIndex: number
  /** Expiry time on the replicated clock, in milliseconds. Absent if the key has no TTL. */
  readonly expireAt?: number
}

export interface ApplyOptions {
  /** Whether to include each key's previous value in the results. Default: false. */
  readonly wantPrev?: boolean
}

export interface ApplyReport {
  /** One result per input entry, in order. */
  readonly results: readonly ApplyResult[]
  readonly applied: AppliedState
  /** Keys that expired during the batch, in expiry order, or `truncated` if there were more than 1,000. */
  readonly expired: readonly Uint8Array[] | 'truncated'
}

export interface ScanOptions {
  /** Inclusive lower bound. Default: unbounded. */
  readonly gte?: Uint8Array
  /** Exclusive upper bound. Default: unbounded. */
  readonly lt?: Uint8Array
  /** Required key prefix. Applies in addition to `gte` and `lt`. */
  readonly prefix?: Uint8Array
  /** Maximum number of items, at least 1. */
  readonly limit: number
  /** Whether to scan in descending key order. Default: false. */
  readonly reverse?: boolean
}

export interface ScanResult {
  readonly items: readonly (readonly [key: Uint8Array, value: ReadValue])[]
  readonly at: AppliedState
  /** Cursor for the next page, absent on the last page. Pass it as `gte`, or as `lt` in a reverse scan. */
  readonly next?: Uint8Array
}

export interface GetMultiResult {
  /** Values in the order of the requested keys, with `undefined` for missing keys. */
  readonly values: readonly (ReadValue | undefined)[]
  readonly at: AppliedState
}

/** A consistent point-in-time view. Release it promptly; it expires after `maxViewAgeMs`. */
export interface StateView {
  readonly at: AppliedState
  /** @throws {SnapshotError} `closed` if the view was released or has expired. */
  get(key: Uint8Array): ReadValue | undefined
  /** @throws {SnapshotError} `closed` if the view was released or has expired. */
  scan(options: ScanOptions): ScanResult
  /** Releases the view. Idempotent. */
  release(): void
  [Symbol.dispose](): void
}

/** Size of the live data. Excludes expired keys, even those not yet garbage-collected. */
export interface StateSize {
  readonly keys: number
  /** Number of keys that have a TTL. */
  readonly expiringKeys: number
  /** Total size of keys and values. */
  readonly bytes: number
}

/** Read access to the expiry index. Times are milliseconds on the replicated clock, not the local one. */
export interface ExpiryView {
  /** Number of live keys that have a TTL. */
  readonly size: number
  /** Returns the earliest expiry time of any live key, or `undefined` if none has a TTL. */
  nextExpiry(): number | undefined
  /** Returns the expiry time of `key`, or `undefined` if it is missing, expired or has no TTL. */
  expireAt(key: Uint8Array): number | undefined
  /** Returns whether `key` has expired and awaits garbage collection. */
  isExpired(key: Uint8Array): boolean
  /** Returns whether any expired key awaits garbage collection. */
  mayHaveExpired(): boolean
  /** Returns up to `limit` keys that await garbage collection, ordered by expiry time and then key. */
  expired(limit: number): Uint8Array[]
}

export interface CreateSnapshotRequest {
  /**
   * Image format. A `stream` image is byte-identical on every replica. A `native` image copies the backend's
   * files, if the backend supports that. Default: `stream`.
   */
  readonly kind?: 'native' | 'stream'
  readonly signal?: AbortSignal
}

export interface DigestOptions {
  /** Whether to read the entire state and compute the SHA-256 of its canonical stream. Default: false. */
  readonly deep?: boolean
}

export interface StateDigest {
  readonly at: AppliedState
  readonly rollingChecksum: number
  /** SHA-256 as 64 lowercase hexadecimal digits. Present only with `deep`. */
  readonly sha256?: string
}

/**
 * A deterministic key-value state machine: its contents depend only on the log entries applied to it.
 *
 * All methods except `open`, `start`, `close` and `simulateCrash` throw `NotServingError` before the store is
 * open, `PoisonedError` after it has failed, and `LogClosedError` after it is closed. Reading keys and
 * applying entries also require the store to be started.
 */
export interface KeyValueStore {
  /** Name used in errors and metrics. */
  readonly name: string
  readonly state: StateMachineState
  /** ID of the cluster that owns the state. Absent or empty if none was configured. */
  readonly clusterId?: string | undefined
  /** Recovers the state from disk without starting to serve. Repeated calls return the same result. */
  open(): Promise<RecoveryInfo>
  /** Starts or resumes serving, opening the store first if necessary. Idempotent. */
  start(): Promise<void>
  /** Stops serving and flushes. Idempotent. */
  stop(): Promise<void>
  /**
   * Flushes and closes the store once readers and snapshot operations have finished. Idempotent.
   *
   * A failed flush is not reported, because the entries are replayed from the log after a restart. Call
   * {@link flush} first to confirm that the state is durable.
   */
  close(): Promise<void>
  /** Closes the store immediately without writing anything, as SIGKILL would. Intended for tests. */
  simulateCrash(): void
  applied(): AppliedState
  /**
   * Returns the last applied position that would survive a power failure. The log may be trimmed up to this
   * position or up to a durable snapshot.
   */
  durableApplied(): AppliedState
  /** Returns a copy of the membership set by the latest `config` command, if any. */
  membership(): AppliedMembership | undefined
  /**
   * Applies committed entries atomically. Concurrent calls run in call order. Entries that were already
   * applied have no effect and return `ALREADY_APPLIED`.
   *
   * The changes are readable when the promise resolves. They become durable in the background or at the next
   * {@link flush}, so the log must retain the entries until {@link durableApplied} covers them.
   *
   * @param entries Consecutive entries. The default limits are 4,096 entries and 16 MiB per batch. A single
   *   entry may exceed the byte limit.
   * @throws {InvalidArgumentError} If an entry has the wrong type. Nothing is applied.
   * @throws {BatchRejectedError} If the batch is too large or does not continue the log. Nothing is applied.
   * @throws {UndecodableEntryError} If a command cannot be decoded. Nothing is applied and the store fails.
   * @throws {DivergenceError} If the term at the applied index differs. Nothing is applied and the store
   *   fails.
   * @throws {CorruptionError} If a stored row is corrupt. Nothing is applied and the store fails.
   * @throws {WriteFailedError} If `inDoubt` is set, the store fails. Otherwise nothing is applied.
   */
  applyBatch(entries: readonly ApplyEntry[], options?: ApplyOptions): Promise<ApplyReport>
  /** Resolves once `index` is applied. Rejects if `signal` aborts or the store closes or fails first. */
  waitApplied(index: number, signal?: AbortSignal): Promise<AppliedState>
  /**
   * Returns the value of `key`, or `undefined` if it is missing or expired.
   *
   * @throws {CorruptionError} If the stored row is corrupt.
   */
  get(key: Uint8Array): ReadValue | undefined
  /** Reads several keys at the same applied index. */
  getMulti(keys: readonly Uint8Array[]): GetMultiResult
  scan(options: ScanOptions): ScanResult
  view(): StateView
  /** Returns the size of the live data, in time proportional to the number of uncollected expired keys. */
  size(): StateSize
  readonly expiries: ExpiryView
  /**
   * Creates a snapshot while batches continue to be applied. It is durable when the promise resolves.
   *
   * @throws {SnapshotError} `inProgress` if another snapshot is being created.
   */
  createSnapshot(request?: CreateSnapshotRequest): Promise<SnapshotManifest>
  /** Returns the manifest of the newest usable snapshot, if any. */
  currentSnapshot(): Promise<SnapshotManifest | undefined>
  /** Returns all readable snapshot manifests, newest first. */
  listSnapshots(): Promise<SnapshotManifest[]>
  /**
   * Opens a snapshot for reading.
   *
   * @throws {SnapshotError} `notFound`, `corrupt` or `incomplete`.
   */
  openSnapshot(id: string): Promise<SnapshotSource>
  /**
   * Starts or resumes receiving a snapshot from another replica. The store keeps serving during the transfer.
   *
   * @throws {SnapshotError} `stale` if the snapshot is not newer than the applied state.
   * @throws {StateIdentityMismatchError} If the snapshot has another cluster ID or TTL setting.
   * @throws {FormatVersionError} If a newer version of Holdfast wrote the snapshot.
   * @throws {DivergenceError} If the snapshot conflicts with the applied history.
   */
  beginInstall(manifest: SnapshotManifest): Promise<SnapshotInstall>
  /** Makes all applied entries durable and returns the durable position. */
  flush(): Promise<AppliedState>
  /** Flushes, and writes a full checkpoint if the backend uses them. New batches wait until it completes. */
  checkpoint(): Promise<AppliedState>
  /** Atomically resets the store to its initial empty state and deletes all snapshots. */
  reset(): Promise<void>
  /** Garbage-collects up to `limit` expired keys and returns their number. Does not affect read results. */
  collectExpired(limit: number): Promise<number>
  /** Returns checksums for comparing replicas at the same applied index. */
  digest(options?: DigestOptions): Promise<StateDigest>
  [Symbol.asyncDispose](): Promise<void>
}
