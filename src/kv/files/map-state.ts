/** A state in memory: rows, leases and head, changed together, and pinned for nothing. */
import { TimeSlice } from '../../base/index.ts'
import type { LeaseRange, PinnedState, RowLimit, RowRange } from '../backend.ts'
import type { AppliedEntry } from '../core/effects.ts'
import { decodeLeaseKey, leaseKey } from '../core/lease-key.ts'
import {
  type AppliedState,
  copyOf,
  emptyHead,
  type Lease,
  type Row,
  type StateHead,
  type StoredCounts,
  textOfKey,
} from '../core/values.ts'
import type { CheckpointReader } from './checkpoint-reader.ts'
import { RowTree } from './row-tree.ts'

export interface StateParts {
  /** Rows by key; and leases by expiry, then key, as rows without a value. */
  readonly maps: readonly [RowTree, RowTree]
  readonly head: StateHead
  /** Where the maps read from what was not needed yet. */
  readonly file?: Pick<CheckpointReader, 'share' | 'release'> | undefined
}

/** Whoever has one releases it: it may read from a file. */
export class MapState implements PinnedState {
  readonly #rows: RowTree
  readonly #leases: RowTree
  #head: StateHead
  #file: StateParts['file']

  /** Default: an empty one. */
  constructor(parts: StateParts = { maps: [new RowTree(), new RowTree()], head: emptyHead }) {
    ;[this.#rows, this.#leases] = parts.maps
    this.#head = parts.head
    this.#file = parts.file
  }

  get maps(): StateParts['maps'] {
    return [this.#rows, this.#leases]
  }

  get head(): StateHead {
    return this.#head
  }

  get counts(): StoredCounts {
    return { keys: this.#rows.size, leases: this.#leases.size, bytes: this.#rows.bytes }
  }

  row(key: Uint8Array): Row | undefined {
    const row = this.#rows.get(key, textOfKey(key))
    return row && copyOf(row)
  }

  /** As {@link row}; its value is valid until the state changes. */
  rowToPlan(key: Uint8Array, text: string): Row | undefined {
    return this.#rows.get(key, text)
  }

  rows({ from, to, reverse }: RowRange, limit: RowLimit): Row[] {
    const rows: Row[] = []
    let bytes = 0
    const range = { from: from && textOfKey(from), to: to && textOfKey(to), reverse }
    this.#rows.walk(range, (row) => {
      rows.push(copyOf(row))
      bytes += row.key.length + row.value.length
      return rows.length < limit.rows && bytes < limit.bytes
    })
    return rows
  }

  lendRows(from: Uint8Array | undefined, take: (row: Row) => boolean): Uint8Array | undefined {
    let refused: Uint8Array | undefined
    this.#rows.walk({ from: from && textOfKey(from) }, (row) => {
      if (take(row)) return true
      refused = row.key.slice()
      return false
    })
    return refused
  }

  leases({ from, to }: LeaseRange, limit: number): Lease[] {
    const leases: Lease[] = []
    // Each batch asks, and most states have none.
    if (limit < 1 || this.#leases.size === 0) return leases
    const end = Number.isSafeInteger(to) ? leaseText(to) : undefined
    this.#leases.walk({ from: leaseText(from), to: end }, ({ key }) => {
      leases.push(decodeLeaseKey(key))
      return leases.length < limit
    })
    return leases
  }

  /** The same state, which stays as it is now. */
  pin(): MapState {
    this.#file?.share()
    const maps: StateParts['maps'] = [this.#rows.copy(), this.#leases.copy()]
    return new MapState({ maps, head: this.#head, file: this.#file })
  }

  /** Lets the state that it was pinned from use its memory again. It cannot be read afterwards. Twice is fine. */
  release(): void {
    for (const map of this.maps) map.release()
    this.releaseFile()
  }

  /** It reads from no file any more: everything is in memory, or nobody needs it. Twice is fine. */
  releaseFile(): void {
    this.#file?.release()
    this.#file = undefined
  }

  /** Stores a copy of `row` in the place of what is under its key, whose text is `text`. */
  put(row: Row, text: string = textOfKey(row.key)): void {
    this.#endLease(row.key, text)
    this.#rows.set(text, row)
    if (row.expireAt === undefined) return
    const key = leaseKey({ expireAt: row.expireAt, key: row.key })
    this.#leases.set(textOfKey(key), {
      key,
      value: noBytes,
      createIndex: 0,
      modIndex: 0,
      expireAt: undefined,
    })
  }

  /** As {@link put}, for many: the event loop has its turn every few milliseconds. */
  async putAll(rows: readonly Row[]): Promise<void> {
    const slice = new TimeSlice()
    for (const row of rows) {
      this.put(row)
      if (slice.isOver) await slice.next()
    }
  }

  remove(key: Uint8Array): void {
    const text = textOfKey(key)
    this.#endLease(key, text)
    this.#rows.set(text, undefined)
  }

  /** Removes the row of a lease, unless it has another one by now, or none. */
  collect({ expireAt, key }: Lease): void {
    if (this.#rows.get(key, textOfKey(key))?.expireAt === expireAt) this.remove(key)
  }

  setHead(head: StateHead): void {
    this.#head = head
  }

  /** Does again what an entry did; `applied` is the position after it. */
  redo({ index, term, effects }: AppliedEntry, applied: AppliedState): void {
    let { membership } = this.#head
    for (const effect of effects) {
      if (effect.kind === 'put') this.put(effect.row)
      else if (effect.kind === 'delete') this.remove(effect.key)
      else if (effect.kind === 'membership')
        membership = Object.freeze({ at: { index, term }, bytes: new Uint8Array(effect.bytes) })
      else {
        const row = this.row(effect.key)
        if (row !== undefined) this.put({ ...row, expireAt: effect.expireAt })
      }
    }
    this.#head = Object.freeze({ applied: Object.freeze(applied), membership })
  }

  #endLease(key: Uint8Array, text: string): void {
    const expireAt = this.#leases.size === 0 ? undefined : this.#rows.get(key, text)?.expireAt
    if (expireAt !== undefined) this.#leases.set(leaseText(expireAt, key), undefined)
  }
}

const noBytes = new Uint8Array()

function leaseText(expireAt: number, key: Uint8Array = noBytes): string {
  return textOfKey(leaseKey({ expireAt, key }))
}
