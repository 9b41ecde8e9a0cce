/** A reader that overlays buffered changes on the on-disk state. */

import { compareBytes } from '../../../base/codec/index.ts'
import type { ExpiryRange, RowLimit, RowRange, StateReader } from '../backend.ts'
import { unpackRow } from '../commands/packed-row.ts'
import {
  type AppliedState,
  compareExpiries,
  type ExpiryEntry,
  keyToString,
  type Row,
} from '../commands/values.ts'
import type { ChangeBuffer } from './change-buffer.ts'

export class LayeredState implements StateReader {
  readonly applied: AppliedState
  readonly #disk: StateReader
  readonly #changes: ChangeBuffer

  /** @param disk May already contain some of `changes`, or receive them while this reader is in use. */
  constructor(applied: AppliedState, disk: StateReader, changes: ChangeBuffer) {
    this.applied = applied
    this.#disk = disk
    this.#changes = changes
  }

  row(key: Uint8Array): Row | undefined {
    const keyString = keyToString(key)
    const change = this.#changes.get(keyString)
    if (change === undefined) return this.#disk.row(key)
    return change.row === undefined ? undefined : unpackRow(keyString, change.row)
  }

  rows(range: RowRange, limit: RowLimit): Row[] {
    const changes = this.#changes
    if (changes.size === 0) return this.#disk.rows(range, limit)
    const unchanged = changes.unchangedRows(this.#disk, range, limit)
    const page: Row[] = []
    let bytes = 0
    for (const row of merge(unchanged, changes.rowsIn(range), range.reverse ? -1 : 1)) {
      bytes += row.key.length + row.value.length
      if (page.push(row) >= limit.rows || bytes >= limit.bytes) break
    }
    return page
  }

  expiries(range: ExpiryRange, limit: number): ExpiryEntry[] {
    const diskLimit = Math.min(limit + this.#changes.shadowedExpiries, Number.MAX_SAFE_INTEGER)
    const onDisk = this.#disk
      .expiries(range, diskLimit)
      .filter(({ key }) => this.#changes.get(keyToString(key)) === undefined)
    const changed = this.#changes.expiriesIn(range)
    if (changed.length === 0) return onDisk.slice(0, limit)
    return [...onDisk, ...changed].sort(compareExpiries).slice(0, limit)
  }
}

/** Merges two sequences of rows that have no key in common. Both ascend if `direction` is 1, or else descend. */
function* merge(left: Iterable<Row>, right: Iterator<Row, void>, direction: 1 | -1): Generator<Row> {
  let next = right.next().value
  for (const row of left) {
    for (; next && direction * compareBytes(next.key, row.key) < 0; next = right.next().value) yield next
    yield row
  }
  for (; next; next = right.next().value) yield next
}
