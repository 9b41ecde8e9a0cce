/**
 * Raft's log on a {@link LogStore}: entries with terms, from index 1 on, and the place before the first of them, which a purge
 * leaves behind.
 *
 * @see Ongaro, "Consensus: Bridging Theory and Practice", 2014, 3.5 and 5.1
 */

import type { LogId } from '../base/index.ts'
import { checkIndex, InvalidArgumentError, UnavailableError } from '../base/index.ts'
import type { LogStore } from '../log/index.ts'
import { checkEntries, checkLogId, checkRaftIndex } from './check-arguments.ts'
import { RaftCore, type RaftLogOptions } from './core.ts'
import type { RaftEntry } from './entry.ts'
import { append, compacted, firstOfTerm, install, purge, replaceSuffix, termAt } from './raft-state.ts'

/** How much of a range to read. */
export interface EntriesLimit {
  /**
   * Stop before the sum of the entries' sizes passes this many bytes; one entry is returned whatever its size. An entry's size is
   * that of its encoded data and {@link entryOverheadBytes}. Default: no limit.
   */
  readonly maxBytes?: number | undefined
}

/** Whether a log has an entry: with that index and term, another there, none yet, or none any more. */
export type LogMatch =
  | { readonly kind: 'same' | 'beyond' | 'purged' }
  /** `first`: where the term that the log has there begins. All of that term may differ, so the leader can go on from there. */
  | { readonly kind: 'conflict'; readonly first: LogId }

/** What the hard state shares with the log of the same node. Not for embedders. */
export let coreOf: <T>(log: RaftLog<T>) => RaftCore<T>

/**
 * The log of one Raft node. Its indexes are safe integers from 1 on, and its terms never go down along it.
 *
 * A write that throws has changed nothing. Every call throws what the log underneath throws: `LogClosedError` after close,
 * `PoisonedError` when it is not known what a failed write left on disk, `WriteFailedError` when the disk refuses, `CorruptionError` when
 * what is read is not what was written, or does not decode.
 */
export class RaftLog<T = Uint8Array> {
  readonly #core: RaftCore<T>

  static {
    coreOf = (log) => log.#core
  }

  /**
   * Takes over `log`: closing this closes it. Opening a fresh one writes nothing.
   * @throws {InvalidArgumentError} `log` holds entries that Raft storage did not write
   * @throws {CorruptionError} where it begins contradicts what was purged
   */
  constructor(log: LogStore, options: RaftLogOptions<T> = {}) {
    this.#core = new RaftCore(log, options)
  }

  /** In errors and metrics. */
  get name(): string {
    return this.log.name
  }

  /** The log underneath. Its indexes are these. */
  get log(): LogStore {
    return this.#core.log
  }

  /** The lowest index that has an entry, or will have one: one more than that of the purge boundary. */
  get firstIndex(): number {
    return this.#core.state.boundary.index + 1
  }

  /** The index of the last entry, or that of the purge boundary when there are no entries; 0 on a fresh log. */
  get lastIndex(): number {
    return this.#core.state.lastIndex
  }

  /** Index and term of the last entry, or the purge boundary when there are no entries; `{ index: 0, term: 0 }` on a fresh log. */
  get lastLogId(): LogId {
    return this.#idAt(this.lastIndex)
  }

  /** Index and term of the last entry that was purged, or is covered by an installed snapshot; `{ index: 0, term: 0 }` before. */
  get purgeBoundary(): LogId {
    return this.#idAt(this.#core.state.boundary.index)
  }

  /** As {@link lastLogId}, of what is on disk: a leader may count itself for everything up to here. */
  get durable(): LogId {
    const { boundary, lastIndex } = this.#core.state
    return this.#idAt(Math.min(Math.max(this.log.durableIndex - 1, boundary.index), lastIndex))
  }

  /**
   * Appends `entries`, each at the index that it names. Those that are there already with the same term are left alone; at the
   * first one whose term differs, the log's own suffix is removed and the rest takes its place, in the same commit. Durable when
   * it returns. The bytes are copied.
   * @throws {InvalidArgumentError} a batch with gaps, or out of order, or in which the term goes down, also from the entry before;
   *   a term that is ahead of the saved one: save the hard state first, or both by `RaftStorage.save`; or a committed entry would be
   *   replaced
   * @throws {LogGapError} the first entry is beyond `lastIndex + 1`
   * @throws {CompactedError} the first entry is at or below the purge boundary
   */
  append(entries: readonly RaftEntry<T>[]): void {
    this.#core.write('append', (state) => {
      checkEntries(entries)
      return append(state, entries)
    })
  }

  /**
   * Removes every entry at or above `from`, and writes `entries` there, in one commit: what {@link append} does, but also when the
   * entries there have the same terms. Durable when it returns. Without entries, it is {@link truncate}.
   * @throws {InvalidArgumentError} as {@link append}, or the first entry is not at `from`
   * @throws {LogGapError} @throws {CompactedError} as {@link append}
   */
  replaceSuffix(from: number, entries: readonly RaftEntry<T>[]): void {
    this.#core.write('replace_suffix', (state) => {
      checkRaftIndex('from', from)
      checkEntries(entries)
      return replaceSuffix(state, { from, entries })
    })
  }

  /**
   * Removes every entry at or above `from`. Durable when it returns. Beyond the end, nothing changes.
   * @throws {InvalidArgumentError} a committed entry would be removed
   * @throws {CompactedError} `from` is at or below the purge boundary
   */
  truncate(from: number): void {
    this.#core.write('truncate', (state) => {
      checkRaftIndex('from', from)
      return replaceSuffix(state, { from, entries: [] })
    })
  }

  /**
   * Whether the log has the entry at `index` with `term`: what a follower checks before it appends what comes after.
   */
  match(id: LogId): LogMatch {
    checkLogId('id', id)
    const { index, term } = id
    this.#core.assertReadable(index)
    const { state } = this.#core
    if (index < state.boundary.index) return { kind: 'purged' }
    if (index > state.lastIndex) return { kind: 'beyond' }
    if (termAt(state, index) === term) return { kind: 'same' }
    return { kind: 'conflict', first: firstOfTerm(state, index) }
  }

  /**
   * The entry at `index`. A copy.
   * @throws {CompactedError} `index` is at or below the purge boundary: send a snapshot instead
   * @throws {UnavailableError} `index` is beyond the end
   */
  entry(index: number): RaftEntry<T> {
    this.#core.assertReadable(index)
    checkRaftIndex('index', index)
    this.#assertWithin('an entry', index, this.firstIndex)
    return this.#core.entries(index, index + 1, Number.POSITIVE_INFINITY)[0] as RaftEntry<T>
  }

  /**
   * The entries of `[low, high)`. {@link EntriesLimit.maxBytes} may shorten the answer to one entry or more. Copies.
   * @throws {CompactedError} `low` is at or below the purge boundary: send a snapshot instead
   * @throws {UnavailableError} `high` is beyond `lastIndex + 1`
   * @throws {InvalidArgumentError} `low` is above `high`
   */
  entries(
    low: number,
    high: number,
    { maxBytes = Number.POSITIVE_INFINITY }: EntriesLimit = {},
  ): RaftEntry<T>[] {
    this.#core.assertReadable(low)
    checkRaftIndex('low', low)
    checkRaftIndex('high', high)
    if (low > high) {
      throw new InvalidArgumentError(
        'low',
        `Cannot read the entries from ${low} to ${high}: the first is not above the second`,
      )
    }
    if (low < this.firstIndex) throw compacted(this.#core.state, 'read entries', low)
    this.#assertWithin('entries', high - 1, 0)
    return this.#core.entries(low, high, maxBytes)
  }

  /**
   * The term at `index`, also at the purge boundary, whose entry is gone. Index 0 of a fresh log has term 0. No entry is read.
   * @throws {CompactedError} `index` is below the purge boundary
   * @throws {UnavailableError} `index` is beyond the end
   */
  term(index: number): number {
    this.#core.assertReadable(index)
    checkIndex('index', index)
    this.#assertWithin('a term', index, this.#core.state.boundary.index)
    return termAt(this.#core.state, index)
  }

  /**
   * Removes the entries up to and including `upTo`, and remembers it as the purge boundary. Durable with the next write. At or below
   * the boundary nothing changes: it never moves back.
   * @throws {PurgeRefusedError} in `RaftStorage`: neither a snapshot nor the state that was given to `recover` has what would go
   * @throws {UnavailableError} `upTo` is beyond the end: only {@link installSnapshot} may go there
   * @throws {InvalidArgumentError} the log has another term at that index
   */
  purge(upTo: LogId): void {
    this.#core.write('purge', (state) => {
      checkLogId('upTo', upTo)
      return { state: purge(state, upTo) }
    })
  }

  /**
   * Makes the log begin just after `id`, the last place that an installed snapshot covers. Entries after it are kept if the log
   * has the snapshot's term at that index, and removed if not, in the same commit. Durable when it returns. At the boundary
   * nothing changes.
   * @throws {CompactedError} `id` is below the purge boundary: the snapshot is older than what the log was purged for
   * @throws {InvalidArgumentError} its term is ahead of the saved one, or contradicts what is committed
   * @throws {PurgeRefusedError} as {@link purge}
   */
  installSnapshot(id: LogId): void {
    this.#core.write('install_snapshot', (state) => {
      checkLogId('id', id)
      return install(state, id)
    })
  }

  /** Makes everything durable. */
  flush(): void {
    this.log.flush()
  }

  /** Flushes and closes the log. Twice is fine. */
  close(): void {
    this.log.close()
  }

  [Symbol.dispose](): void {
    this.close()
  }

  #idAt(index: number): LogId {
    return { index, term: termAt(this.#core.state, index) }
  }

  #assertWithin(what: string, index: number, low: number): void {
    const { state } = this.#core
    const { log, lastIndex } = state
    if (index < low) throw compacted(state, `read ${what}`, index)
    if (index <= lastIndex) return
    throw new UnavailableError(
      { index, lastIndex },
      `Cannot read ${what} from log "${log}": index ${index} is beyond its last index ${lastIndex}; ` +
        'wait until that entry was appended',
    )
  }
}
