/**
 * Caches consecutive entries of the expiry index. A search of the index must merge the whole change buffer,
 * and skip each on-disk entry that the buffer supersedes. Renewals and collection supersede the oldest
 * entries, which are the ones that every batch asks for. The window spreads one search over many batches.
 *
 *     index    a  b  c  d  e  f  g
 *     window        [c  d  e]          every entry from `#from` through the last one that is cached
 *
 * It describes the merged state, so flushes do not affect it.
 */

import { partitionPoint } from '../../../base/index.ts'
import type { ExpiryRange, StateReader } from '../backend.ts'
import type { RowChange } from '../commands/plan-batch.ts'
import { type ExpiryEntry, keyToString, stringToKey } from '../commands/values.ts'

interface CachedEntry {
  readonly expireAt: number
  readonly keyString: string
}

const never = Number.POSITIVE_INFINITY

export class ExpiryWindow {
  readonly #maxEntries: number
  #from = never
  #entries: CachedEntry[] = []
  /** Whether the index has no entry after the window. */
  #reachesEnd = false

  constructor(maxEntries: number) {
    this.#maxEntries = maxEntries
  }

  /** Returns `state.expiries(range, limit)`. Every change to `state` must have been passed to `update`. */
  read(state: StateReader, range: ExpiryRange, limit: number): ExpiryEntry[] {
    if (!this.#covers(range, limit)) {
      this.#entries = state
        .expiries({ from: range.from, to: never }, this.#maxEntries)
        .map(({ expireAt, key }) => ({ expireAt, keyString: keyToString(key) }))
      this.#from = range.from
      this.#reachesEnd = this.#entries.length < this.#maxEntries
      if (!this.#covers(range, limit)) return state.expiries(range, limit)
    }
    const start = this.#countBefore(range.from)
    return this.#entries
      .slice(start, Math.min(start + limit, this.#countBefore(range.to)))
      .map(({ expireAt, keyString }) => ({ expireAt, key: stringToKey(keyString) }))
  }

  update(keyString: string, { before, after }: Pick<RowChange, 'before' | 'after'>): void {
    if (before?.expireAt !== undefined) {
      const at = this.#countBefore(before.expireAt, keyString)
      if (this.#entries[at]?.keyString === keyString) this.#entries.splice(at, 1)
    }
    if (after?.expireAt === undefined || after.expireAt < this.#from) return
    const at = this.#countBefore(after.expireAt, keyString)
    // Entries that are not cached may lie between the window and this one.
    if (at === this.#entries.length && !this.#reachesEnd) return
    this.#entries.splice(at, 0, { expireAt: after.expireAt, keyString })
    if (this.#entries.length > this.#maxEntries) {
      this.#entries.pop()
      this.#reachesEnd = false
    }
  }

  #covers({ from, to }: ExpiryRange, limit: number): boolean {
    if (from < this.#from) return false
    const { length } = this.#entries
    return this.#reachesEnd || this.#countBefore(to) < length || this.#countBefore(from) + limit <= length
  }

  #countBefore(expireAt: number, keyString = ''): number {
    return partitionPoint(this.#entries, (entry) =>
      entry.expireAt === expireAt ? entry.keyString < keyString : entry.expireAt < expireAt,
    )
  }
}
