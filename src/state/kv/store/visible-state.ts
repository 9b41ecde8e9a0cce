/**
 * The rows that have not expired, and their totals. One step of the clock can expire the entire state, and
 * collection then takes seconds. So this class remembers what it has learned from the expired rows, and only the
 * first call that meets them reads them.
 *
 * What it remembers belongs to one `applied` position of the backend, and follows the writes that pass
 * through {@link VisibleState.whileWriting}. After any other change, such as a restore, it starts again.
 */
import type { RowLimit, RowRange, StateBackend, StateWrites } from '../backend.ts'
import {
  type AppliedState,
  isVisible,
  keyToString,
  type Row,
  type RowSummary,
  summarizeRow,
} from '../commands/values.ts'
import { KeyGaps } from '../key-gaps.ts'

type Backend = Pick<StateBackend, 'applied' | 'rows' | 'expiries' | 'borrowRow' | 'counts'>
type Batch = Pick<StateWrites, 'after' | 'rows' | 'collected'>

/** The totals of the rows that are visible at `time`. */
interface Totals {
  time: number
  keys: number
  expiringKeys: number
  bytes: number
}

const allRows = Number.MAX_SAFE_INTEGER

export class VisibleState {
  readonly #backend: Backend
  #applied: AppliedState | undefined
  #batch: Batch | undefined
  /** All rows in these gaps have expired by `#gapsTime`. */
  #gaps = new KeyGaps()
  #gapsTime = 0
  #totals: Totals | undefined

  constructor(backend: Backend) {
    this.#backend = backend
  }

  get applied(): AppliedState {
    return this.#backend.applied
  }

  /** Yields the rows in `range` that are visible at `time`. See {@link KeyGaps.rows}. */
  rows(range: RowRange, limit: RowLimit, time: number): Iterable<Row> {
    this.#catchUp()
    // The time of reads goes back when a caller brings a clock of its own.
    if (time < this.#gapsTime) this.#gaps = new KeyGaps()
    this.#gapsTime = time
    return this.#gaps.rows(this.#backend, range, limit, (row) => !isVisible(row, time))
  }

  totalsAt(time: number): Readonly<Totals> {
    return this.#subtractExpired(time, allRows)
  }

  /** Returns whether the keys and values that are visible at `time` have at most `maxBytes`. */
  isAtMost(maxBytes: number, time: number): boolean {
    // A few expired rows usually make room for a write, which then need not read all the others.
    return [16, 256, allRows].some((rows) => this.#subtractExpired(time, rows).bytes <= maxBytes)
  }

  /**
   * Returns the latest totals before `time`, without up to `limit` of the rows that have expired since. If those are
   * all, the result is exact, and is remembered.
   */
  #subtractExpired(time: number, limit: number): Totals {
    this.#catchUp()
    const backend = this.#backend
    const known = this.#totals
    if (known?.time === time) return known
    const totals = known && known.time < time ? { ...known } : { ...backend.counts(), time: 0 }
    const expired = backend.expiries({ from: totals.time + 1, to: time + 1 }, limit)
    for (const { key } of expired) {
      const row = backend.borrowRow(key, keyToString(key))
      if (row !== undefined) count(totals, summarizeRow(row), -1)
    }
    if (expired.length < limit) {
      totals.time = time
      this.#totals = this.#unlessCollected(totals)
    }
    return totals
  }

  /** Runs `write`, which makes `batch` readable at some moment before it resolves. */
  async whileWriting(batch: Batch, write: () => void | Promise<void>): Promise<void> {
    this.#catchUp()
    this.#batch = batch
    this.#totals = this.#unlessCollected(this.#totals)
    try {
      await write()
    } finally {
      this.#catchUp()
      this.#batch = undefined
    }
  }

  /** Refuses totals that include a row which the current write collects, because its size would be lost. */
  #unlessCollected(totals: Totals | undefined): Totals | undefined {
    const lastCollected = this.#batch?.collected.at(-1)?.expireAt ?? 0
    return totals && totals.time >= lastCollected ? totals : undefined
  }

  #catchUp(): void {
    const { applied } = this.#backend
    if (applied === this.#applied) return
    this.#applied = applied
    if (applied !== this.#batch?.after) {
      this.#gaps = new KeyGaps()
      this.#totals = undefined
      return
    }
    const totals = this.#totals
    for (const [keyString, { before, after }] of this.#batch.rows) {
      if (after) this.#gaps.reveal(keyString)
      if (totals && before) count(totals, before, -1)
      if (totals && after) count(totals, summarizeRow(after), 1)
    }
  }
}

function count(totals: Totals, row: RowSummary, sign: 1 | -1): void {
  if (!isVisible(row, totals.time)) return
  totals.keys += sign
  totals.bytes += sign * row.bytes
  if (row.expireAt !== undefined) totals.expiringKeys += sign
}
