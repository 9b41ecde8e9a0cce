/**
 * The port: what a replica needs of a log, whichever engine writes it. Indexes are safe integers from 1 on. Calls are synchronous
 * but for `flushed`.
 */
import type { DurableState, LogId, LogTermView } from '../../raft/index.ts'
import type { ApplyEntry } from '../core/check-batch.ts'

export interface EntriesLimit {
  readonly entries: number
  /** At least one entry is given whatever its size. */
  readonly bytes: number
}

export interface ReplicatedLog extends LogTermView {
  /** The last entry that is on disk. */
  readonly durableIndex: number
  /** What the log itself knows to be committed; may be behind. */
  readonly committedIndex: number
  /** Called once, first: what `state` has durable, the log need not have. */
  attach(state: DurableState): void
  /** Resolves when every entry that is there is on disk. */
  flushed(): Promise<void>
  /** Notes that everything through `index` is committed. Durable with the next write. */
  commit(index: number): void
  /** The entries from `from` to `through`, or the first of them as far as `limit` goes. */
  entries(from: number, through: number, limit: EntriesLimit): readonly ApplyEntry[]
  /** Removes the entries through `upTo`, which is not beyond the end, and remembers it as the boundary. May be deferred. */
  purge(upTo: LogId): void
  /**
   * Refuses what {@link install} must not be asked for yet.
   * @throws {InvalidArgumentError} the engine has to save something first
   */
  checkInstall(id: LogId): void
  /**
   * Makes the log begin just after `id`, which may be beyond its end. Entries after it stay if the log has that term there. Durable
   * when it returns.
   */
  install(id: LogId): void
  /** Whose log this is, as noted by {@link bind}; `undefined` before. */
  readonly clusterId: string | undefined
  /** Notes whose log this is. Durable when it returns. */
  bind(clusterId: string): void
  /** Twice is fine. */
  close(): void
  /** Leaves everything as SIGKILL would. */
  abandon(): void
}
