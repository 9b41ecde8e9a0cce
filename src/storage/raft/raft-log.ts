/**
 * The Raft log, built on a `LogStore`.
 *
 * @see Ongaro, "Consensus: Bridging Theory and Practice", 2014, sections 3.5 and 5.1
 */

import type { LogId } from '../../base/index.ts'
import { checkIndex, checkOptions, InvalidArgumentError, UnavailableError } from '../../base/index.ts'
import { checkEntries, checkLogId, checkRaftIndex } from './check-arguments.ts'
import type { RaftCore } from './core.ts'
import type { RaftEntry } from './entry.ts'
import {
  firstOfTerm,
  planAppend,
  planPurge,
  planReplaceSuffix,
  purgedIndexError,
  type RaftChange,
  type RaftState,
  termAt,
} from './raft-state.ts'

/** Options for {@link RaftLog.entries}. */
export interface ReadEntriesOptions {
  /**
   * Maximum total size of the returned entries, each counted as its encoded data plus
   * 10 bytes. The first entry is returned even if it is larger. Default: no limit.
   */
  readonly maxBytes?: number | undefined
}

/**
 * Result of {@link RaftLog.match}. The terms agree (`same`) or differ (`conflict`), or the index is past the
 * end of the log (`beyond`) or below the purge boundary (`purged`).
 */
export type LogMatch =
  | { readonly kind: 'same' | 'beyond' | 'purged' }
  /** `first` is the first retained entry of the conflicting term, so the leader can skip that entire term. */
  | { readonly kind: 'conflict'; readonly first: LogId }

/**
 * The log of one Raft node, which is `RaftStorage.log`. Indexes are safe integers starting at 1, and terms
 * never decrease.
 *
 * A failed write changes nothing, unless its error is marked `inDoubt`. Any method may throw:
 * - `ClosedError` after `close()`.
 * - `WriteFailedError` if a disk write fails.
 * - `ReadFailedError` if a disk read fails.
 * - `PoisonedError` after a failed write left the on-disk state unknown.
 * - `CorruptionError` if stored data fails verification or cannot be decoded.
 */
export class RaftLog<T = Uint8Array> {
  readonly #core: RaftCore<T>

  /** @internal */
  constructor(core: RaftCore<T>) {
    this.#core = core
  }

  /** Index of the first retained entry, or of the next entry if the log is empty: the purge boundary + 1. */
  get firstIndex(): number {
    return this.#core.state.boundary.index + 1
  }

  /** Index of the last entry, or of the purge boundary if the log is empty. 0 for a new log. */
  get lastIndex(): number {
    return this.#core.state.lastIndex
  }

  /** Index and term at {@link lastIndex}. `{ index: 0, term: 0 }` for a new log. */
  get lastLogId(): LogId {
    return this.#idAt(this.lastIndex)
  }

  /**
   * Index and term of the last entry that was purged or covered by an installed snapshot. Initially `{ index:
   * 0, term: 0 }`.
   */
  get purgeBoundary(): LogId {
    return this.#idAt(this.#core.state.boundary.index)
  }

  /**
   * Appends entries at their own indexes in one atomic commit, which is durable on return. The data is
   * copied.
   *
   * Entries that were purged, or are already present with the same term, are skipped, so the call is
   * idempotent. At the first term conflict, the rest of the log is replaced with the rest of the batch.
   *
   * @throws {InvalidArgumentError} If indexes are not consecutive, terms decrease, a committed entry would be
   *   replaced, or a term exceeds the saved term. Save the hard state first, or use `RaftStorage.save`.
   * @throws {InvalidArgumentError} If an entry has the index and term of a stored one, but another kind, tag or
   *   data. Data is the same if its bytes are, or if they decode to equal values.
   * @throws {InvalidArgumentError} If the entries follow one that a rejected write should have replaced. That ends
   *   when the entry is replaced, or when the saved term exceeds the term of that write.
   * @throws {LogGapError} If the first entry is past `lastIndex + 1`.
   */
  appendSync(entries: readonly RaftEntry<T>[]): void {
    const change = (state: RaftState): RaftChange<T> => {
      checkEntries(entries)
      return planAppend(state, entries)
    }
    this.#core.write('append', change, 'blocking', { entries })
  }

  /**
   * Atomically replaces all entries at or above `from`. Unlike {@link appendSync}, it also replaces entries whose
   * terms match. Durable on return.
   *
   * @param entries Must start at `from`. An empty array is equivalent to {@link truncateSync}.
   * @throws {CompactedError} If `from` is at or below the purge boundary.
   * @throws The same errors as {@link appendSync}.
   */
  replaceSuffixSync(from: number, entries: readonly RaftEntry<T>[]): void {
    const change = (state: RaftState): RaftChange<T> => {
      checkRaftIndex('from', from)
      checkEntries(entries)
      const [first] = entries
      if (first !== undefined && first.index !== from) {
        throw new InvalidArgumentError(
          'entries[0].index',
          `Invalid entries[0].index ${first.index}: expected ${from}, the start of the replaced suffix`,
        )
      }
      // Copy the array, because a codec could change it before it is written.
      return planReplaceSuffix(state, { from, entries: entries.slice() })
    }
    this.#core.write('replace_suffix', change, 'blocking', { entries })
  }

  /**
   * Removes all entries at or above `from`, if any. Durable on return.
   *
   * @throws {InvalidArgumentError} If a committed entry would be removed.
   * @throws {CompactedError} If `from` is at or below the purge boundary.
   */
  truncateSync(from: number): void {
    this.#core.write('truncate', (state) => {
      checkRaftIndex('from', from)
      return planReplaceSuffix(state, { from, entries: [] })
    })
  }

  /** Checks whether the log contains entry `id`. This is a follower's AppendEntries consistency check. */
  match(id: LogId): LogMatch {
    checkLogId('id', id)
    const { index, term } = id
    this.#core.assertReadable(index)
    const { state } = this.#core
    if (index < state.boundary.index) return { kind: 'purged' }
    if (index > state.lastIndex) return { kind: 'beyond' }
    if (termAt(state, index) === term) return { kind: 'same' }
    return { kind: 'conflict', first: { ...firstOfTerm(state, index) } }
  }

  /**
   * Returns a copy of the entry at `index`.
   *
   * @throws {CompactedError} If `index` is at or below the purge boundary. Send a snapshot instead.
   * @throws {UnavailableError} If `index` is past the end of the log.
   */
  entry(index: number): RaftEntry<T> {
    this.#core.assertReadable(index)
    checkRaftIndex('index', index)
    this.#assertWithin('an entry', index, this.firstIndex)
    return this.#core.entries(index, index + 1, Number.POSITIVE_INFINITY)[0] as RaftEntry<T>
  }

  /**
   * Returns copies of the entries in `[low, high)`, limited by {@link ReadEntriesOptions.maxBytes}.
   *
   * @throws {CompactedError} If `low` is at or below the purge boundary. Send a snapshot instead.
   * @throws {UnavailableError} If `high` is greater than `lastIndex + 1`.
   * @throws {InvalidArgumentError} If `low` is greater than `high`.
   */
  entries(low: number, high: number, options: ReadEntriesOptions = {}): RaftEntry<T>[] {
    checkOptions(options, ['maxBytes'])
    const { maxBytes = Number.POSITIVE_INFINITY } = options
    this.#core.assertReadable(low)
    checkRaftIndex('low', low)
    checkRaftIndex('high', high)
    if (low > high) {
      throw new InvalidArgumentError(
        'low',
        `Invalid range [${low}, ${high}): low must not be greater than high`,
      )
    }
    if (low < this.firstIndex) throw purgedIndexError(this.#core.state, 'read entries', low)
    this.#assertWithin('entries', high - 1, 0)
    return this.#core.entries(low, high, maxBytes)
  }

  /**
   * Returns the term at `index` without reading the entry. The term at the purge boundary remains available,
   * and index 0 of a new log has term 0.
   *
   * @throws {CompactedError} If `index` is below the purge boundary.
   * @throws {UnavailableError} If `index` is past the end of the log.
   */
  term(index: number): number {
    this.#core.assertReadable(index)
    checkIndex('index', index)
    this.#assertWithin('a term', index, this.#core.state.boundary.index)
    return termAt(this.#core.state, index)
  }

  /**
   * Removes entries up to and including `through`, which becomes the purge boundary. The boundary never
   * moves backward. Durable after the next durable write or flush.
   *
   * @throws {PurgeRefusedError} If neither a snapshot nor the attached state machine covers `through`.
   * @throws {UnavailableError} If `through` is past the end of the log. Use `RaftStorage.installSnapshot`.
   * @throws {InvalidArgumentError} If the log has a different term at that index.
   */
  purge(through: LogId): void {
    this.#core.write(
      'purge',
      (state) => {
        checkLogId('through', through)
        return { state: planPurge(state, through) }
      },
      'deferred',
    )
  }

  /** @internal */
  assertMayBeCommitted(argument: string, index: number): void {
    this.#core.assertMayBeCommitted(argument, index)
  }

  #idAt(index: number): LogId {
    return { index, term: termAt(this.#core.state, index) }
  }

  #assertWithin(subject: string, index: number, low: number): void {
    const { state } = this.#core
    const { log, lastIndex } = state
    if (index < low) throw purgedIndexError(state, `read ${subject}`, index)
    if (index <= lastIndex) return
    throw new UnavailableError(
      { index, lastIndex },
      `Cannot read ${subject} from log "${log}": index ${index} is beyond its last index ${lastIndex}; ` +
        'wait until the entry has been appended',
    )
  }
}

/**
 * For the cluster, which cannot see internal members.
 * @throws {InvalidArgumentError} If a rejected write should have replaced an entry at or below `index`.
 */
export function assertMayBeCommitted(log: RaftLog, index: number): void {
  log.assertMayBeCommitted('index', index)
}
