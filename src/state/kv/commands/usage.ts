/**
 * Compares the size of the state with its quota while a batch is planned.
 *
 * Only visible rows count, because replicas collect expired rows at different times. The stored total is an
 * upper bound on their size, which settles most writes at no cost. The exact size is that of the rows from before
 * the batch that are still visible, plus the batch's changes to visible rows.
 */
import { partitionPoint } from '../../../base/index.ts'
import { isVisible, type Row, summarizeRow } from './values.ts'

/** The state before the batch. */
export interface VisibleSize {
  /** Returns whether the keys and values that are visible at `time` have at most `maxBytes`. */
  isAtMost(maxBytes: number, time: number): boolean
}

interface Change {
  readonly expireAt: number
  /** Negative for a row that was removed. */
  readonly bytes: number
}

export class Usage {
  readonly #storedBytes: number
  readonly #before: VisibleSize
  readonly #endTime: number
  /** The growth of all rows, and of those that are visible. */
  #growth = 0
  #visibleGrowth = 0
  /** The parts of `#visibleGrowth` that expire within the batch, in that order, from `#expiredChanges` on. */
  readonly #expiring: Change[] = []
  #expiredChanges = 0

  /** @param endTime The latest time of a command in the batch. */
  constructor(storedBytes: number, before: VisibleSize, endTime: number) {
    this.#storedBytes = storedBytes
    this.#before = before
    this.#endTime = endTime
  }

  /** Accounts for the replacement of `before`, which may have expired, by `after`. */
  replace(before: Row | undefined, after: Row | undefined, time: number): void {
    if (before) this.#count(before, -1, time)
    if (after) this.#count(after, 1, time)
  }

  /** Returns whether the keys and values that are visible at `time` have at most `maxBytes`. */
  isAtMost(maxBytes: number, time: number): boolean {
    if (this.#storedBytes + this.#growth <= maxBytes) return true
    const end = this.#positionAfter(time)
    for (const { bytes } of this.#expiring.slice(this.#expiredChanges, end)) this.#visibleGrowth -= bytes
    this.#expiredChanges = end
    return this.#before.isAtMost(maxBytes - this.#visibleGrowth, time)
  }

  #count(row: Row, sign: 1 | -1, time: number): void {
    const bytes = sign * summarizeRow(row).bytes
    this.#growth += bytes
    if (!isVisible(row, time)) return
    this.#visibleGrowth += bytes
    const { expireAt } = row
    if (expireAt !== undefined && expireAt <= this.#endTime)
      this.#expiring.splice(this.#positionAfter(expireAt), 0, { expireAt, bytes })
  }

  #positionAfter(time: number): number {
    return partitionPoint(this.#expiring, ({ expireAt }) => expireAt <= time, this.#expiredChanges)
  }
}
