/** A state whose newest changes are not on the disk yet: what is read is the disk's state with these over it. */

import type { LeaseRange, RowLimit, RowRange, StateReader } from '../backend.ts'
import { keyAfter } from '../canonical/encode-state.ts'
import { unpackRow } from '../core/packed-row.ts'
import { compareLeases, type Lease, type Row, type StateHead, textOfKey } from '../core/values.ts'
import type { Changes } from './changes.ts'

export class LayeredState implements StateReader {
  readonly head: StateHead
  readonly #disk: StateReader
  readonly #changes: Changes

  /** `disk` may have some of the changes already, or get them meanwhile. */
  constructor(head: StateHead, disk: StateReader, changes: Changes) {
    this.head = head
    this.#disk = disk
    this.#changes = changes
  }

  row(key: Uint8Array): Row | undefined {
    const text = textOfKey(key)
    const change = this.#changes.get(text)
    if (change === undefined) return this.#disk.row(key)
    return change.row === undefined ? undefined : unpackRow(text, change.row)
  }

  rows(range: RowRange, limit: RowLimit): Row[] {
    for (let rest = range; ; ) {
      const page = this.#disk.rows(rest, limit)
      const last = page.at(-1)?.key
      const found = this.#merge(page, last === undefined ? rest : through(rest, last))
      if (found.length > 0 || last === undefined) return firstOf(found, limit)
      // All of the page was removed since.
      rest = behind(rest, last)
    }
  }

  leases(range: LeaseRange, limit: number): Lease[] {
    const most = Math.min(limit + this.#changes.hiddenLeases, Number.MAX_SAFE_INTEGER)
    const onDisk = this.#disk
      .leases(range, most)
      .filter(({ key }) => this.#changes.get(textOfKey(key)) === undefined)
    const changed = this.#changes.leasesIn(range)
    if (changed.length === 0) return onDisk.slice(0, limit)
    return [...onDisk, ...changed].sort(compareLeases).slice(0, limit)
  }

  /** The rows of `page` as they are now, and those that are new in `range`. */
  #merge(page: readonly Row[], range: RowRange): Row[] {
    const changed = this.#changes.rowsIn(range)
    const same = page.filter(({ key }) => this.#changes.get(textOfKey(key)) === undefined)
    if (changed.length === 0) return same
    const all = [...same, ...changed].sort((left, right) => Buffer.compare(left.key, right.key))
    return range.reverse ? all.reverse() : all
  }
}

function through(range: RowRange, last: Uint8Array): RowRange {
  return range.reverse ? { ...range, from: last } : { ...range, to: keyAfter(last) }
}

function behind(range: RowRange, last: Uint8Array): RowRange {
  return range.reverse ? { ...range, to: last } : { ...range, from: keyAfter(last) }
}

function firstOf(rows: readonly Row[], limit: RowLimit): Row[] {
  let bytes = 0
  const end = rows.findIndex(({ key, value }) => {
    bytes += key.length + value.length
    return bytes >= limit.bytes
  })
  return rows.slice(0, Math.min(limit.rows, end === -1 ? rows.length : end + 1))
}
