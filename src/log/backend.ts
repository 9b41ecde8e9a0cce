/** What the one implementation of a log needs of the place where bytes are kept: a journal, LMDB, or memory. */
import type { DiscardedTail } from '../base/index.ts'
import type { Cursor } from './cursor.ts'
import type { AuditFinding, LogStats } from './log-store.ts'

/** One commit: everything in it, and the cursor that counts it, or none of it. */
export interface LogWrites {
  readonly cursor: Cursor
  /** Every stored entry at or above this index goes, before `runs` are written. */
  readonly truncateFrom: number
  /** Entries to add, ascending, all above every entry that is left. */
  readonly runs: readonly EntryRun[]
  /** `undefined` deletes. */
  readonly meta: ReadonlyMap<string, Uint8Array | undefined>
}

/** Neighbouring entries: the first one's index is `from`. */
export interface EntryRun {
  readonly from: number
  readonly entries: readonly Uint8Array[]
  /** Of all of them. */
  readonly bytes: number
}

/** Where nobody waits for the disk, there is no `longestWaitMs`. */
export type BackendStats = Pick<
  LogStats,
  'sizeBytes' | 'usedBytes' | 'mapSizeBytes' | 'filesystemAvailBytes' | 'openReadTransactions'
> &
  Partial<Pick<LogStats, 'longestWaitMs'>>

export interface LogBackend {
  /** The log's name, for errors. */
  readonly name: string
  readonly isPoisoned: boolean
  /** The lowest index whose entry may not be on disk yet; `Infinity` when all are. */
  readonly undurableFrom: number
  readonly discardedTail?: DiscardedTail | undefined

  /** Returns whether `meta` is certain to fit into a later commit, even if the disk is full by then. */
  canDefer(meta: LogWrites['meta']): boolean

  /** Throws `LogClosedError` or `PoisonedError` when no call is taken any more. */
  assertUsable(operation: string): void

  /** The stored cursor. @throws {CorruptionError} */
  loadCursor(): Cursor

  /** The entry stored under `index`, checked; `undefined` when there is none. A copy. */
  entry(index: number): Uint8Array | undefined

  /** The first `limit` indexes in `[from, to)` that have an entry, ascending. @throws {CorruptionError} */
  storedIndexes(from: number, to: number, limit: number): number[]

  /** The highest index that has an entry. */
  lastStoredIndex(): number | undefined

  /** A copy. */
  meta(key: string): Uint8Array | undefined

  /** The keys of all metadata, sorted. */
  metaKeys(): string[]

  /**
   * Takes a commit: it can be read when this returns, and is on disk after the next flush, with all that was taken before.
   * @throws {WriteFailedError} nothing of it is there, unless `inDoubt`: then the log is poisoned
   */
  write(writes: LogWrites, operation: string): void

  /** On disk when it returns. @throws {WriteFailedError} in doubt: the log is poisoned */
  flushSync(operation: string): void

  /** As {@link flushSync}, without holding up the event loop. All who wait share a flush. */
  flush(operation: string): Promise<void>

  /** Defects that no entry index names. */
  auditKeys(): AuditFinding[]

  stats(): BackendStats

  /** Gives up the files and their lock; `close` leaves proof that all was on disk, `abandon` what SIGKILL leaves. Twice is fine. */
  end(how: 'close' | 'abandon'): void
}
