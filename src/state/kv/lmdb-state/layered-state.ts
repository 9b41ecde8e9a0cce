/** A reader that overlays buffered changes on the on-disk state. */

import type { ExpiryRange, RowLimit, RowRange, StateReader } from '../backend.ts'
import { unpackRow } from '../commands/packed-row.ts'
import {
  type AppliedState,
  compareExpiries,
  type ExpiryEntry,
  keyAfter,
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
    for (let rest = range, { rows } = limit; ; rows *= 2) {
      const page = this.#disk.rows(rest, { ...limit, rows })
      const last = page.at(-1)?.key
      const found = this.#merge(page, last === undefined ? rest : rangeThrough(rest, last))
      if (found.length > 0 || last === undefined) return applyLimit(found, limit)
      // Every row in this page has a buffered deletion, so continue with the next. Pages grow, because
      // collection leaves long runs of deletions, and each merge visits the whole buffer.
      rest = rangeAfter(rest, last)
    }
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

  /** Applies the buffered inserts, updates and deletions in `range` to `page`. */
  #merge(page: readonly Row[], range: RowRange): Row[] {
    const changed = this.#changes.rowsIn(range)
    const unchanged = page.filter(({ key }) => this.#changes.get(keyToString(key)) === undefined)
    if (changed.length === 0) return unchanged
    const all = [...unchanged, ...changed].sort((left, right) => Buffer.compare(left.key, right.key))
    return range.reverse ? all.reverse() : all
  }
}

function rangeThrough(range: RowRange, last: Uint8Array): RowRange {
  return range.reverse ? { ...range, from: last } : { ...range, to: keyAfter(last) }
}

function rangeAfter(range: RowRange, last: Uint8Array): RowRange {
  return range.reverse ? { ...range, to: last } : { ...range, from: keyAfter(last) }
}

function applyLimit(rows: readonly Row[], limit: RowLimit): Row[] {
  let bytes = 0
  const end = rows.findIndex(({ key, value }) => {
    bytes += key.length + value.length
    return bytes >= limit.bytes
  })
  return rows.slice(0, Math.min(limit.rows, end === -1 ? rows.length : end + 1))
}
