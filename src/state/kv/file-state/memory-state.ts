/** The in-memory state: rows, expiry index and metadata, with constant-time copy-on-write pins. */
import type { ExpiryRange, PinnedState, RowLimit, RowRange } from '../backend.ts'
import type { Effect } from '../commands/effects.ts'
import { decodeExpiryKey, encodeExpiryKey } from '../commands/expiry-key.ts'
import {
  type AppliedState,
  copyRow,
  type ExpiryEntry,
  initialAppliedState,
  keyToString,
  type Row,
  type StoredCounts,
} from '../commands/values.ts'
import { RowTree } from './row-tree.ts'

interface MemoryStateInit {
  /** The rows by key, and the expiry index, which holds empty rows ordered by expiry time and then key. */
  readonly trees: readonly [RowTree, RowTree]
  readonly applied: AppliedState
}

export class MemoryState implements PinnedState {
  readonly #rows: RowTree
  readonly #expiryIndex: RowTree
  #applied: AppliedState

  /** Creates an empty state by default. */
  constructor(
    init: MemoryStateInit = { trees: [new RowTree(), new RowTree()], applied: initialAppliedState },
  ) {
    ;[this.#rows, this.#expiryIndex] = init.trees
    this.#applied = init.applied
  }

  get applied(): AppliedState {
    return this.#applied
  }

  get counts(): StoredCounts {
    return { keys: this.#rows.size, expiringKeys: this.#expiryIndex.size, bytes: this.#rows.bytes }
  }

  row(key: Uint8Array): Row | undefined {
    const row = this.#rows.get(key, keyToString(key))
    return row && copyRow(row)
  }

  /** Returns a row without copying it. The value is valid until the state changes. */
  borrowRow(key: Uint8Array, text: string): Row | undefined {
    return this.#rows.get(key, text)
  }

  rows({ from, to, reverse }: RowRange, limit: RowLimit): Row[] {
    const rows: Row[] = []
    let bytes = 0
    const range = { from: from && keyToString(from), to: to && keyToString(to), reverse }
    this.#rows.walk(range, (row) => {
      rows.push(copyRow(row))
      bytes += row.key.length + row.value.length
      return rows.length < limit.rows && bytes < limit.bytes
    })
    return rows
  }

  forEachRow(from: Uint8Array | undefined, visit: (row: Row) => boolean): Uint8Array | undefined {
    let nextKey: Uint8Array | undefined
    this.#rows.walk({ from: from && keyToString(from) }, (row) => {
      if (visit(row)) return true
      nextKey = new Uint8Array(row.key)
      return false
    })
    return nextKey
  }

  expiries({ from, to }: ExpiryRange, limit: number): ExpiryEntry[] {
    const entries: ExpiryEntry[] = []
    // Fast path: this runs for every batch, and most states have no TTLs.
    if (limit < 1 || this.#expiryIndex.size === 0) return entries
    const end = Number.isSafeInteger(to) ? expiryKeyText(to) : undefined
    this.#expiryIndex.walk({ from: expiryKeyText(from), to: end }, ({ key }) => {
      entries.push(decodeExpiryKey(key))
      return entries.length < limit
    })
    return entries
  }

  /** Returns a point-in-time view that later writes do not affect. */
  pin(): MemoryState {
    return new MemoryState({ trees: [this.#rows.copy(), this.#expiryIndex.copy()], applied: this.#applied })
  }

  /** Releases the pages. The state cannot be read afterwards. Idempotent. */
  release(): void {
    this.#rows.release()
    this.#expiryIndex.release()
  }

  /** Inserts or replaces a row, copying its bytes. `text` is its key as a Latin-1 string. */
  put(row: Row, text: string = keyToString(row.key)): void {
    this.#removeExpiry(row.key, text)
    this.#rows.set(text, row)
    if (row.expireAt === undefined) return
    const key = encodeExpiryKey({ expireAt: row.expireAt, key: row.key })
    this.#expiryIndex.set(keyToString(key), {
      key,
      value: noBytes,
      createRevision: 0,
      modRevision: 0,
      expireAt: undefined,
    })
  }

  putAll(rows: readonly Row[]): void {
    for (const row of rows) this.put(row)
  }

  remove(key: Uint8Array): void {
    const text = keyToString(key)
    this.#removeExpiry(key, text)
    this.#rows.set(text, undefined)
  }

  /** Removes an expired row, unless its expiry time has since been changed or cleared. */
  collect({ expireAt, key }: ExpiryEntry): void {
    if (this.#rows.get(key, keyToString(key))?.expireAt === expireAt) this.remove(key)
  }

  setApplied(applied: AppliedState): void {
    this.#applied = applied
  }

  replay(effect: Effect): void {
    if (effect.kind === 'put') this.put(effect.row)
    else if (effect.kind === 'delete') this.remove(effect.key)
    else if (effect.kind === 'touch') {
      const row = this.row(effect.key)
      if (row !== undefined) this.put({ ...row, expireAt: effect.expireAt })
    }
  }

  #removeExpiry(key: Uint8Array, text: string): void {
    const expireAt = this.#expiryIndex.size === 0 ? undefined : this.#rows.get(key, text)?.expireAt
    if (expireAt !== undefined) this.#expiryIndex.set(expiryKeyText(expireAt, key), undefined)
  }
}

const noBytes = new Uint8Array()

function expiryKeyText(expireAt: number, key: Uint8Array = noBytes): string {
  return keyToString(encodeExpiryKey({ expireAt, key }))
}
