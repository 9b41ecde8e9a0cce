/**
 * Interface for log stores. Raft and Paxos storage translate their calls into {@link LogOp}s, which a store
 * applies in order. They become durable synchronously ({@link LogStore.writeSync}), asynchronously
 * ({@link LogStore.write}) or with the next write ({@link LogStore.defer}).
 *
 * Indexes are non-negative safe integers, and trimming never renumbers them. Ranges are half-open.
 */

import type { FailpointRegistry } from '../../../failpoints/index.ts'
import type { DiscardedTail, LogStats, StoreObserver } from '../../base/index.ts'

export type { LogStats } from '../../base/index.ts'

/** One change to a log. The operations of a single call are applied atomically and in order. */
export type LogOp = AppendOp | ReplaceSuffixOp | DeferrableOp

/** Appends `entries`, of up to 256 MiB each, at `nextIndex`. */
export interface AppendOp {
  readonly kind: 'append'
  readonly entries: readonly Uint8Array[]
}

/**
 * Removes every entry at or above `from`, then writes `entries` there. `from` must be at least `firstIndex`
 * and `compactedIndex`. It may exceed `nextIndex` only if `entries` is empty, which is a no-op.
 */
export interface ReplaceSuffixOp {
  readonly kind: 'replaceSuffix'
  readonly from: number
  readonly entries: readonly Uint8Array[]
}

/** An operation that may be deferred, because losing it in a crash never loses an acknowledged entry. */
export type DeferrableOp = TrimOp | SetCompactedIndexOp | SetMetaOp | DeleteMetaOp

/** Removes all entries below `upTo`, which may lie beyond the end of the log. Never moves `nextIndex`. */
export interface TrimOp {
  readonly kind: 'trim'
  readonly upTo: number
}

/** Raises or lowers `compactedIndex`, without removing entries. `nextIndex` is never below it. */
export interface SetCompactedIndexOp {
  readonly kind: 'setCompactedIndex'
  readonly index: number
}

/** Stores `value` (up to 256 MiB) under `key` (1 to 255 bytes of UTF-8). The prefix `holdfast.` is reserved. */
export interface SetMetaOp {
  readonly kind: 'setMeta'
  readonly key: string
  readonly value: Uint8Array
}

/** Removes the metadata under `key`, if any. */
export interface DeleteMetaOp {
  readonly kind: 'deleteMeta'
  readonly key: string
}

/** An entry together with its index. */
export interface LogEntry {
  readonly index: number
  readonly value: Uint8Array
}

/** Bounds the memory that one read uses. */
export interface ReadLimit {
  /** Maximum total size of the entries. The first is returned even if it is larger. Default: unlimited. */
  readonly maxBytes?: number | undefined
}

/** An inconsistency found by {@link LogStore.audit}. A healthy store never has any. */
export type AuditFinding =
  | { readonly kind: 'beyondTail'; readonly index: number }
  | { readonly kind: 'missing'; readonly index: number }
  | { readonly kind: 'corrupt'; readonly index: number | undefined; readonly detail: string }
  | { readonly kind: 'malformedKey'; readonly detail: string }
  | { readonly kind: 'bounds'; readonly detail: string }

/**
 * A single-owner log of opaque entries, with key-value metadata. Only `write` and `flush` are asynchronous.
 *
 * - After the log is closed, all methods except `close` and `abort` throw `ClosedError`.
 * - A write throws `InvalidArgumentError` for an invalid argument, and `WriteFailedError` for an I/O error.
 *   The log is then unchanged, unless the error has `inDoubt` set.
 * - A read throws `ReadFailedError` for an I/O error. Each array that it returns has a buffer of its own.
 * - A write in doubt poisons the log: all methods except `close`, `abort` and `stats` then throw
 *   `PoisonedError`. Reopen the log to learn the outcome.
 */
export interface LogStore {
  /** The log's name in errors and metrics. */
  readonly name: string
  /**
   * Identifies the log from its creation on: up to 64 letters, digits and hyphens. It survives a move or a copy of
   * the files. A log that is removed and created again under the same name has another ID.
   *
   * Snapshots record the ID of their log. Pass it to a state machine too, as `disk.open({ storeId: log.id })`.
   */
  readonly id: string
  /**
   * The receiver of the log's events. The storage and the snapshots that are built on the log report to
   * it too, so a wrapper around a log must forward it.
   */
  readonly observer: StoreObserver | undefined
  /** The log's registry for fault injection, which is inherited like {@link observer}. */
  readonly failpoints: FailpointRegistry | undefined
  /** The lowest index that may be read; `nextIndex` when the log holds no entries. */
  readonly firstIndex: number
  /** The index that the next append writes. */
  readonly nextIndex: number
  /** The compaction floor: everything below it is covered by a snapshot. */
  readonly compactedIndex: number
  /**
   * The index below which all entries are durable, at most `nextIndex`. After a power failure the log reaches
   * at least this index, so a leader may count itself toward the quorum for these entries.
   */
  readonly durableIndex: number
  /** Whether an operation passed to `stage` or `write` is not durable yet. Deferred ones do not count. */
  readonly hasPendingWrites: boolean
  /** The torn write that recovery discarded when the log was opened, if any. */
  readonly discardedTail?: DiscardedTail | undefined

  /**
   * Writes all deferred operations followed by `ops`, as one commit that is atomic even across a crash. It is
   * visible at once, and durable when the promise resolves. The bytes are copied, so the caller may reuse its
   * buffers. Equivalent to {@link stage} followed by {@link flush}.
   *
   * If a write that would have moved `nextIndex` is rejected, all writes of entries throw `WriteFailedError` until
   * its promise is awaited, because their entries would get other indexes than the caller expects.
   *
   * @throws {CompactedError} If a `replaceSuffix` starts at a trimmed or compacted index.
   * @throws {LogGapError} If a `replaceSuffix` with entries starts beyond `nextIndex`.
   */
  write(ops: readonly LogOp[]): Promise<void>

  /** Writes like {@link write}, but blocks until the commit is durable. */
  writeSync(ops: readonly LogOp[]): void

  /**
   * Makes a commit visible like {@link write}, but starts no flush. It is durable after the next write or
   * flush. Commits are ordered, so a crash preserves a prefix of them.
   *
   * @throws The same errors as {@link write}. None of `ops` is then visible.
   */
  stage(ops: readonly LogOp[]): void

  /**
   * Makes `ops` visible now, and adds them to the next commit or flush. They are applied atomically, and
   * their bytes are copied.
   *
   * If the metadata in `ops` would need new disk space, `ops` are written at once instead, so that a full
   * disk rejects this call and not a later vote. Examples are a value above 4 KiB and, in LMDB, a value that
   * grows.
   */
  defer(ops: readonly DeferrableOp[]): void

  /**
   * Resolves when everything that is visible now is durable, including deferred operations. Concurrent calls
   * share one flush (group commit). It runs off the event loop, except on LMDB.
   *
   * @throws {WriteFailedError} If the flush fails.
   */
  flush(): Promise<void>

  /** Flushes like {@link flush}, but blocks until everything is durable. */
  flushSync(): void

  /**
   * Returns a copy of the entry at `index`, or `undefined` if the log has no such entry.
   * @throws {CorruptionError} If the entry is corrupt.
   */
  get(index: number): Uint8Array | undefined

  /**
   * Returns copies of the entries in `[from, to)`. Only {@link ReadLimit.maxBytes} can shorten the result to a
   * prefix.
   * @throws {CompactedError} If an entry is trimmed, or lies in a gap below the compacted index.
   * @throws {UnavailableError} If the range reaches beyond `nextIndex`.
   * @throws {CorruptionError} If an entry is corrupt.
   */
  read(from: number, to: number, limit?: ReadLimit): Uint8Array[]

  /**
   * Iterates over the entries in `[from, to)`. The iterator is live: it sees writes made during the iteration.
   *
   * @param from Default: none. The iterator then yields the entries that exist, and skips all others.
   * @param to Default: the end of the log.
   * @throws The errors of {@link read}, when the iterator reaches a missing or corrupt entry.
   */
  entries(from?: number, to?: number): IterableIterator<LogEntry>

  /** Returns a copy of the metadata under `key`, or `undefined` if the key is absent. */
  getMeta(key: string): Uint8Array | undefined

  /** Returns current statistics. Also works on a poisoned log, so that operators can diagnose it. */
  stats(): LogStats

  /** Reads every stored entry, and reports those that are corrupt, missing or beyond the end of the log. */
  audit(): readonly AuditFinding[]

  /**
   * Flushes the log, unless it is poisoned, and closes it even if the flush throws. Idempotent.
   *
   * A poisoned log keeps its lock until a write that is still in flight has ended. Until then, opening it
   * throws `LogLockedError`, so reopen with backoff.
   */
  close(): void

  /**
   * Releases the files and the lock without flushing. Deferred operations are lost, as after SIGKILL. If a write
   * has failed, the lock can remain a little longer, as after {@link close}.
   */
  abort(): void

  /** Releases the resource at the end of a `using` block. */
  [Symbol.dispose](): void
}

/** A read-only, point-in-time view of a log. */
export interface LogView
  extends Omit<
    LogStore,
    'write' | 'writeSync' | 'stage' | 'defer' | 'flush' | 'flushSync' | 'hasPendingWrites'
  > {
  /**
   * The index below which the entries of the view are known to survive a power failure. It equals `nextIndex` if the
   * log was closed. Otherwise it can lag behind the owner's by the writes of about the last 500 ms.
   */
  readonly durableIndex: number
  /** Returns all metadata keys, sorted. */
  metaKeys(): string[]
}

/** Names a write in errors and metrics. */
export interface WriteLabel {
  readonly operation: string
  /** The operations under which a failure is counted. Default: `operation`. Empty if the call only flushes. */
  readonly parts?: readonly string[] | undefined
}

/** A log as Raft and Paxos storage call it. Any `LogStore` qualifies, because it may ignore the labels. */
export interface LabeledLog extends LogStore {
  writeSync(ops: readonly LogOp[], label?: WriteLabel): void
  stage(ops: readonly LogOp[], label?: WriteLabel): void
  defer(ops: readonly DeferrableOp[], label?: WriteLabel): void
  flush(label?: WriteLabel): Promise<void>
}
