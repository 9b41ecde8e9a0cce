/** Adapts Raft storage to d-engine's `LogStore` and `MetaStore` interfaces, which use inclusive ranges. */

import type { LogId } from '../../base/index.ts'
import { checkIndex } from '../../base/index.ts'
import { checkHardState } from './check-arguments.ts'
import type { RaftEntry } from './entry.ts'
import type { RaftLog } from './raft-log.ts'
import type { RaftStorage } from './raft-storage.ts'
import type { HardState, HardStateInput } from './records.ts'

/**
 * Storage interface of d-engine. Errors and durability are the same as for the corresponding methods of
 * {@link RaftLog} and {@link RaftStorage}.
 */
export interface DEngineStorage<T> {
  /** Appends entries like `RaftLog.appendSync`: replaces a conflicting suffix and rejects gaps. */
  persistEntries(entries: readonly RaftEntry<T>[]): void
  /** Returns the entry at `index`, or `undefined` if it was purged or has not been appended yet. */
  entry(index: number): RaftEntry<T> | undefined
  /** Returns the available entries in the inclusive range `[from, through]`. */
  getEntries(from: number, through: number): RaftEntry<T>[]
  /** Removes entries up to and including `through`. Durable after the next durable write or flush. */
  purge(through: LogId): void
  /** Removes the entries at and above index `from`. */
  truncate(from: number): void
  /** Atomically replaces all entries at or above `from` with `entries`. */
  replaceRange(from: number, entries: readonly RaftEntry<T>[]): void
  /** Returns the ID of the last purged entry, or `undefined` before the first purge. */
  loadPurgeBoundary(): LogId | undefined
  /** Returns the last index: 0 for a new log, or the purge boundary if every entry was purged. */
  lastIndex(): number
  /** Makes all earlier changes durable. */
  flush(): void
  /**
   * Removes all entries but keeps the hard state. Throws if any entry is committed; install a snapshot from
   * the leader instead.
   */
  reset(): void
  /** Always true, because appended entries are durable when the call returns. */
  isWriteDurable(): boolean
  /** Durably stores the term and vote. */
  saveHardState(state: HardStateInput): void
  /** Returns the stored term and vote, if any. */
  loadHardState(): HardState | undefined
}

/** Wraps `storage` in d-engine's storage interface. */
export function asDEngineStorage<T>(storage: RaftStorage<T>): DEngineStorage<T> {
  const { log } = storage
  return {
    persistEntries: (entries) => log.appendSync(entries),
    entry: (index) => entriesWithin(log, index, index)[0],
    getEntries: (from, through) => entriesWithin(log, from, through),
    purge: (through) => log.purge(through),
    truncate: (from) => log.truncateSync(from),
    replaceRange: (from, entries) => log.replaceSuffixSync(from, entries),
    loadPurgeBoundary() {
      const { purgeBoundary } = log
      return purgeBoundary.index === 0 ? undefined : purgeBoundary
    },
    lastIndex: () => log.lastIndex,
    flush: () => storage.flushSync(),
    reset: () => log.truncateSync(1),
    isWriteDurable: () => true,
    saveHardState(hardState) {
      // `saveSync` would accept `undefined`, and save nothing.
      checkHardState(hardState)
      storage.saveSync({ hardState })
    },
    loadHardState: () => storage.hardState,
  }
}

function entriesWithin<T>(log: RaftLog<T>, from: number, through: number): RaftEntry<T>[] {
  checkIndex('from', from)
  checkIndex('through', through)
  const low = Math.max(from, log.firstIndex)
  const high = Math.min(through, log.lastIndex) + 1
  return low < high ? log.entries(low, high) : []
}
