import { ClosedError } from '../../../base/index.ts'
import type { PinnedState } from '../backend.ts'
import type { AppliedState, ExpiryEntry, Row, StoredCounts } from '../commands/values.ts'
import type { LmdbTables } from './tables.ts'

/** A point-in-time view of a generation, backed by a read transaction. */
export class LmdbPinnedState implements PinnedState {
  readonly applied: AppliedState
  readonly counts: StoredCounts
  readonly #name: string
  readonly #tables: LmdbTables
  readonly #onRelease: () => void
  #isReleased = false

  constructor(name: string, tables: LmdbTables, onRelease: () => void) {
    const { applied, counts } = tables.applied()
    this.applied = applied
    this.counts = counts
    this.#name = name
    this.#tables = tables
    this.#onRelease = onRelease
  }

  row(key: Uint8Array): Row | undefined {
    return this.#openTables().row(key)
  }

  rows(...[range, limit]: Parameters<PinnedState['rows']>): Row[] {
    return this.#openTables().rowsIn(range, limit)
  }

  forEachRow(from: Uint8Array | undefined, visit: (row: Row) => boolean): Uint8Array | undefined {
    return this.#openTables().forEachRow(from, visit)
  }

  expiries(...[range, limit]: Parameters<PinnedState['expiries']>): ExpiryEntry[] {
    return this.#openTables().expiriesIn(range, limit)
  }

  release(): void {
    if (this.#isReleased) return
    this.#isReleased = true
    this.#onRelease()
  }

  /** Returns the tables, or throws after release, because reading from a finished transaction is unsafe. */
  #openTables(): LmdbTables {
    if (this.#isReleased) throw new ClosedError('store', this.#name, { operation: 'read a pinned state' })
    return this.#tables
  }
}
