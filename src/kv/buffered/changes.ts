/** Rows that were changed and are not written to the disk yet. There are some thousand at most, so that they can be walked. */

import type { LeaseRange, RowRange, WaitingRow } from '../backend.ts'
import { type PackedRow, packRow, unpackRow, valueBytesOf } from '../core/packed-row.ts'
import type { RowChange } from '../core/plan-batch.ts'
import { bytesOfText, type Lease, type Row, textOfKey } from '../core/values.ts'

export class Changes {
  /** What is being written, and what came after it. */
  #older = new Layer()
  #newer = new Layer()

  get size(): number {
    return this.#older.rows.size + this.#newer.rows.size
  }

  /** Of keys and values. */
  get bytes(): number {
    return this.#older.bytes + this.#newer.bytes
  }

  /** At most so many keys have a lease on the disk that is not to be looked at. */
  get hiddenLeases(): number {
    return this.#older.leases + this.#newer.leases
  }

  /** `text` is that of the key. */
  get(text: string): WaitingRow | undefined {
    return this.#newer.rows.get(text) ?? this.#older.rows.get(text)
  }

  /** `before` is what could be read, whether it is on the disk or not. */
  add(text: string, { before, after }: Pick<RowChange, 'before' | 'after'>): void {
    const known = this.#newer.rows.get(text)
    this.#newer.set(text, {
      storedExpiry: known === undefined ? before?.expireAt : known.storedExpiry,
      expireAt: after?.expireAt,
      row: after && packRow(after),
    })
  }

  /** The rows of a range that are there, ascending. */
  rowsIn({ from, to }: RowRange): Row[] {
    const low = from === undefined ? '' : textOfKey(from)
    const high = to && textOfKey(to)
    const found: [string, PackedRow][] = []
    for (const [text, { row }] of this.#all())
      if (row !== undefined && text >= low && (high === undefined || text < high)) found.push([text, row])
    return found.sort(([left], [right]) => (left < right ? -1 : 1)).map(([text, row]) => unpackRow(text, row))
  }

  leasesIn({ from, to }: LeaseRange): Lease[] {
    const leases: Lease[] = []
    for (const [text, { expireAt }] of this.#all())
      if (expireAt !== undefined && expireAt >= from && expireAt < to)
        leases.push({ expireAt, key: bytesOfText(text) })
    return leases
  }

  /** As they are now, and stay. */
  copy(): Changes {
    const copy = new Changes()
    copy.#newer = this.#merged()
    return copy
  }

  /** What is to be written now. {@link settle} or {@link takeBack} says what became of it; what is added meanwhile comes after it. */
  begin(): ReadonlyMap<string, WaitingRow> {
    this.#older = this.#newer
    this.#newer = new Layer()
    return this.#older.rows
  }

  /** What was begun is on the disk. */
  settle(): void {
    this.#older = new Layer()
  }

  /** Nothing of what was begun is on the disk. */
  takeBack(): void {
    this.#newer = this.#merged()
    this.#older = new Layer()
  }

  *#all(): Generator<[string, WaitingRow], void, undefined> {
    for (const each of this.#older.rows) if (!this.#newer.rows.has(each[0])) yield each
    yield* this.#newer.rows
  }

  #merged(): Layer {
    const merged = new Layer()
    for (const [text, row] of this.#all()) {
      const older = this.#older.rows.get(text)
      merged.set(text, older === undefined ? row : { ...row, storedExpiry: older.storedExpiry })
    }
    return merged
  }
}

/** Nothing is taken out of it: a map keeps much of what it had in memory, until V8 collects all of it at once. */
class Layer {
  /** By the key's text. */
  readonly rows = new Map<string, WaitingRow>()
  bytes = 0
  leases = 0

  set(text: string, row: WaitingRow): void {
    this.#count(text, this.rows.get(text), -1)
    this.#count(text, row, 1)
    this.rows.set(text, row)
  }

  #count(text: string, waiting: WaitingRow | undefined, by: 1 | -1): void {
    if (waiting === undefined) return
    const { storedExpiry, expireAt, row } = waiting
    this.bytes += by * (text.length + (row === undefined ? 0 : valueBytesOf(row)))
    if (storedExpiry !== undefined || expireAt !== undefined) this.leases += by
  }
}
