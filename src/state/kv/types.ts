/** Arguments and results of the key-value store's methods. */
import type { MachineSnapshot } from '../index.ts'
import type { AppliedState } from './commands/values.ts'

/** Lifecycle state. A store is `created` until it is opened. A `failed` store must be closed and reopened. */
export type StateMachineState = 'created' | 'running' | 'stopped' | 'failed' | 'closed'

/** A value and its metadata. The bytes are a copy that the caller owns. */
export interface ReadValue {
  readonly value: Buffer
  /** Revision of the command that created the key. */
  readonly createRevision: number
  /** Revision of the command that last wrote the value. */
  readonly modRevision: number
  /** Expiry time on the replicated clock, in milliseconds. Absent if the key has no TTL. */
  readonly expireAt?: number
}

/** The range, order and size limit of a local scan. */
export interface ScanOptions {
  /** Inclusive lower bound. Default: unbounded. */
  readonly gte?: Uint8Array
  /** Exclusive upper bound. Default: unbounded. */
  readonly lt?: Uint8Array
  /** Required key prefix. Applies in addition to `gte` and `lt`. */
  readonly prefix?: Uint8Array
  /** Maximum number of items, at least 1. */
  readonly limit: number
  /** Limit on the size of a page's keys and values, which only its first item may exceed. Default: 4 MiB. */
  readonly maxBytes?: number | undefined
  /** Whether to scan in descending key order. Default: false. */
  readonly reverse?: boolean
}

/** The entries that a local scan found. All bytes are copies that the caller owns. */
export interface ScanResult {
  readonly items: readonly (readonly [key: Buffer, value: ReadValue])[]
  readonly at: AppliedState
  /** Cursor for the next page, absent on the last page. Pass it as `gte`, or as `lt` in a reverse scan. */
  readonly next?: Buffer
}

/** Several values, read from the same state. */
export interface GetMultiResult {
  /** Values in the order of the requested keys, with `undefined` for missing keys. */
  readonly values: readonly (ReadValue | undefined)[]
  readonly at: AppliedState
}

/** Size of the live data. Excludes expired keys, even those not yet garbage-collected. */
export interface StateSize {
  readonly keys: number
  /** Number of keys that have a TTL. */
  readonly expiringKeys: number
  /** Total size of keys and values. */
  readonly bytes: number
  /** Limit on `bytes`, or 0 if there is none. */
  readonly quotaBytes: number
}

/**
 * Read access to the expiry index. Times are milliseconds on the replicated clock. A key can be garbage-collected
 * once a batch has passed its expiry time. Without an engine, it expires for reads before that.
 */
export interface ExpiryView {
  /** Number of live keys that have a TTL. */
  readonly size: number
  /** Returns the expiry time of `key`, or `undefined` if it is missing, expired or has no TTL. */
  expireAt(key: Uint8Array): number | undefined
  /** Returns whether `key` has expired and is still stored. */
  isExpired(key: Uint8Array): boolean
  /** Returns whether any expired key can be garbage-collected. */
  mayHaveExpired(): boolean
  /** Returns copies of up to `limit` keys that can be garbage-collected, by expiry time and then key. */
  expired(limit: number): Buffer[]
}

/** A point-in-time image of the store. Either backend can restore it. */
export interface StateSnapshot extends MachineSnapshot {
  readonly at: AppliedState
  /**
   * Iterable repeatedly and concurrently until `release`, with the same bytes each time. The chunks belong
   * to the caller. The iteration throws `CorruptionError` before its end if the state is corrupt, and
   * `SnapshotError` after `release`.
   */
  readonly data: AsyncIterable<Uint8Array>
  readonly isPinned: true
  /** Lets `holdfast-cluster` send the image to a peer without writing it to the disk first. */
  readonly isRepeatable: true
  /** Frees the image. Idempotent. */
  release(): void
}

/** Selects how much of the state a digest reads. */
export interface DigestOptions {
  /** Whether to read the entire state and compute the SHA-256 of its live rows. Default: false. */
  readonly deep?: boolean
}

/** Checksums that are equal on all replicas at the same applied index. */
export interface StateDigest {
  readonly at: AppliedState
  readonly rollingChecksum: number
  /** SHA-256 as 64 lowercase hexadecimal digits. Present only with `deep`. */
  readonly sha256?: string
}
