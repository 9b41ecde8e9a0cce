/** Interface between `StoredLog` and its storage engine, which is a journal or LMDB. */
import { type DiscardedTail, type Durability, InjectedFailure, WriteFailedError } from '../../base/index.ts'
import { type LogBounds, nextIndex } from './bounds.ts'
import type { AuditFinding, LogStats } from './log-store.ts'
import type { PackedEntries } from './packed-entries.ts'

/** One atomic commit, with the bounds that result from it. */
export interface LogWrites {
  readonly bounds: LogBounds
  /** The index from which stored entries are deleted before `runs` are written. */
  readonly truncateFrom: number
  /** Entries to add, in ascending order and above all remaining entries. */
  readonly runs: readonly EntryRun[]
  /** Metadata changes. `undefined` deletes a key. */
  readonly meta: ReadonlyMap<string, Uint8Array | undefined>
}

/** Returns the lowest index that a crash can remove or change until `writes`, which follow `before`, are durable. */
export function firstChangedIndex(before: LogBounds, { truncateFrom, runs }: LogWrites): number {
  return Math.min(nextIndex(before), truncateFrom, runs[0]?.from ?? truncateFrom)
}

/**
 * Returns whether a full disk has rejected a write, so that the caller may free space and retry. An injected
 * `ENOSPC` does not count, because the retry would hide it from the test that armed it.
 */
export function isDiskFull(error: unknown): boolean {
  if (!(error instanceof WriteFailedError) || error.cause instanceof InjectedFailure) return false
  return error.reason === 'no_space' && !error.inDoubt
}

/** Returns the error for a write to a view, which only a program without type checks can make. */
export function viewWriteError(log: string, operation: string): WriteFailedError {
  const cause = new Error('this is a read-only view of the log')
  const remedy = '. Only the owner of a log can write, so use the result of openLog'
  return new WriteFailedError({ log, operation, cause, reason: 'read_only', inDoubt: false, remedy })
}

/** Consecutive entries starting at index `from`. */
export interface EntryRun {
  readonly from: number
  readonly entries: PackedEntries
}

/** Backend statistics. Backends without asynchronous flushes omit `longestWaitMs`. */
export type BackendStats = Pick<
  LogStats,
  'sizeBytes' | 'usedBytes' | 'mapSizeBytes' | 'filesystemAvailBytes' | 'openReadTransactions'
> &
  Partial<Pick<LogStats, 'longestWaitMs'>>

export interface FlushFailure {
  readonly cause: unknown
}

export interface LogBackend {
  /** The log's name, for errors. */
  readonly name: string
  /** See `LogStore.id`. */
  readonly id: string
  readonly isPoisoned: boolean
  /** The lowest index that a crash could remove or change, or `Infinity` if all commits are durable. */
  readonly undurableFrom: number
  /** In a view, the lowest index that a crash could remove or change, for all that the files can prove. */
  readonly unprovenFrom?: number | undefined
  readonly discardedTail?: DiscardedTail | undefined

  /** Returns whether `meta` is certain to fit into a later commit, even if the disk is full by then. */
  canDefer(meta: LogWrites['meta']): boolean

  /** Keeps other logs from taking the room for the deferred changes `meta`. Call it after {@link canDefer}. */
  reserveDeferred?(meta: LogWrites['meta']): void

  /** Throws `ClosedError` if the backend is closed, or `PoisonedError` if it is poisoned. */
  assertUsable(operation: string): void

  /** @throws {CorruptionError} If the stored bounds are corrupt. */
  loadBounds(): LogBounds

  /**
   * Returns the checksum-verified entry at `index`, or an empty array if there is none. The next entries below `to`
   * follow, as far as they are stored together with it. Any later call may overwrite them, so copy them at once.
   * @throws {CorruptionError} If the entry is corrupt.
   */
  entriesFrom(index: number, to: number): Uint8Array[]

  /**
   * Returns the first `limit` indexes in `[from, to)` that have an entry, in ascending order.
   * @throws {CorruptionError} If a stored key is malformed.
   */
  storedIndexes(from: number, to: number, limit: number): number[]

  /** Returns the highest index that has an entry, if any. */
  lastStoredIndex(): number | undefined

  /** Returns a copy of the metadata value, if any. */
  meta(key: string): Uint8Array | undefined

  /** Returns all metadata keys, sorted. */
  metaKeys(): string[]

  /**
   * Stages a commit. It is readable on return, and durable after the next flush, along with all earlier
   * commits.
   * @throws {WriteFailedError} If the write fails. With `inDoubt` the log is poisoned; otherwise it is
   *   unchanged.
   */
  stage(writes: LogWrites, operation: string, durability: Durability): void

  /**
   * Makes all commits durable.
   * @throws {WriteFailedError} If the flush fails. The commits are then in doubt and the log is poisoned.
   */
  flushSync(operation: string): void

  /**
   * Flushes like {@link flushSync}, but concurrent callers share one flush (group commit). They may also share its
   * promise, so each must call {@link finishFlush} when that has settled.
   */
  flush(operation: string): Promise<void>

  /**
   * Turns the outcome of a shared {@link flush} into that of one call.
   * @param failure What the promise was rejected with, if it was.
   * @throws {WriteFailedError} If the flush has failed.
   */
  finishFlush(operation: string, failure?: FlushFailure): void

  /**
   * Calls `callback` once the commits staged so far are durable, which another log's flush can cause. It runs in
   * the middle of that flush. A later callback may replace it, if the same flush would run both.
   */
  whenDurable?(callback: () => void): void

  /** Releases a flush that a failpoint holds, and lets no later one be held. */
  releaseHolds?(): void

  /** Returns the audit findings that have no entry index, such as malformed keys. */
  auditKeys(): AuditFinding[]

  stats(): BackendStats

  /**
   * Closes the files and releases the lock. `close` records a clean shutdown, while `abort` leaves
   * the files as SIGKILL would. Idempotent.
   */
  end(mode: 'close' | 'abort'): void
}
