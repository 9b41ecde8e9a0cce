/**
 * Compares the size of the state with its quota while a batch is planned.
 *
 * Only visible rows count, because replicas collect expired rows at different times. The stored total is an
 * upper bound on their size, which settles most writes at no cost. If a write does not fit under that bound,
 * expired rows are subtracted until it does. If none is left, the bound is exact, and the write is refused.
 */
import assert from 'node:assert/strict'
import { type ExpiryEntry, isVisible, keyToString, type Row, summarizeRow } from './values.ts'

/** The state as changed by the commands planned so far. */
interface PlannedState {
  readonly time: number
  /** Returns the row for `key`, even if it has expired. */
  row(key: Uint8Array): Row | undefined
  expiriesBeforeBatch(range: { readonly from: number; readonly to: number }, limit: number): ExpiryEntry[]
}

const firstReadEntries = 16

export class Usage {
  readonly #state: PlannedState
  /** The size of all rows but those in `#subtracted`. */
  #bytes: number
  /** The keys of expired rows that no longer count. */
  readonly #subtracted = new Set<string>()
  /** The expiry times that this batch has written, except those that were examined after they had passed. */
  #written: ExpiryEntry[] = []
  /** The time at which `#written` was last examined. No other entry expires until the clock advances. */
  #examinedAt: number | undefined
  /** Every stored row that expires before this time has been examined. */
  #storedFrom = 0

  constructor(state: PlannedState, storedBytes: number) {
    this.#state = state
    this.#bytes = storedBytes
  }

  /** Accounts for the replacement of `before`, which may have expired, by `after`. */
  replace(keyString: string, before: Row | undefined, after: Row | undefined): void {
    if (before && !this.#subtracted.delete(keyString)) this.#bytes -= summarizeRow(before).bytes
    if (after) this.#bytes += summarizeRow(after).bytes
    if (after?.expireAt !== undefined) this.#written.push({ key: after.key, expireAt: after.expireAt })
  }

  /** Returns whether the visible keys and values have at most `maxBytes`. */
  isAtMost(maxBytes: number): boolean {
    if (this.#bytes <= maxBytes) return true
    const { time } = this.#state
    if (time !== this.#examinedAt) {
      this.#examinedAt = time
      this.#subtract(this.#written.filter((entry) => !isVisible(entry, time)))
      this.#written = this.#written.filter((entry) => isVisible(entry, time))
    }
    // Read no more than necessary, because one step of the clock can expire the entire state.
    for (let limit = firstReadEntries; this.#bytes > maxBytes && this.#storedFrom <= time; limit *= 2) {
      const expired = this.#state.expiriesBeforeBatch({ from: this.#storedFrom, to: time + 1 }, limit)
      this.#subtract(expired)
      if (expired.length < limit) this.#storedFrom = time + 1
    }
    return this.#bytes <= maxBytes
  }

  #subtract(candidates: readonly ExpiryEntry[]): void {
    for (const { key } of candidates) {
      const keyString = keyToString(key)
      const row = this.#subtracted.has(keyString) ? undefined : this.#state.row(key)
      // The batch may have deleted the key, or given it a new lifetime.
      if (row === undefined || isVisible(row, this.#state.time)) continue
      this.#subtracted.add(keyString)
      this.#bytes -= summarizeRow(row).bytes
    }
    assert(this.#bytes >= 0, 'the stored total includes every expired row')
  }
}
