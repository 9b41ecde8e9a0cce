import { ClosedError } from '../../../base/index.ts'
import type { PinnedState } from '../backend.ts'
import type { AppliedState, Row, StoredCounts } from '../commands/values.ts'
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

  forEachRow(from: Uint8Array | undefined, visit: (row: Row) => boolean): Uint8Array | undefined {
    // Reading from a finished transaction is unsafe.
    if (this.#isReleased) throw new ClosedError('store', this.#name, { operation: 'read a pinned state' })
    return this.#tables.forEachRow(from, visit)
  }

  release(): void {
    if (this.#isReleased) return
    this.#isReleased = true
    this.#onRelease()
  }
}
