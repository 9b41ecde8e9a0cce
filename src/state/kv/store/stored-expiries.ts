/** Expiry queries. */

import { checkBytes } from '../../../base/index.ts'
import type { StateReader } from '../backend.ts'
import { isVisible } from '../commands/values.ts'
import type { ExpiryView, StateSize } from '../types.ts'
import { asBuffer, checkLimit, storedRow } from './reads.ts'

/** Runs a query on the current state at the time of a read, or throws if the store is not serving. */
type ReadState = <T>(query: (state: StateReader, time: number) => T) => T

export class StoredExpiries implements ExpiryView {
  readonly #read: ReadState
  readonly #size: () => StateSize

  constructor(read: ReadState, size: () => StateSize) {
    this.#read = read
    this.#size = size
  }

  get size(): number {
    return this.#size().expiringKeys
  }

  expireAt(key: Uint8Array): number | undefined {
    checkBytes('key', key)
    return this.#read((state, time) => {
      const row = storedRow(state, key)
      return row !== undefined && isVisible(row, time) ? row.expireAt : undefined
    })
  }

  isExpired(key: Uint8Array): boolean {
    checkBytes('key', key)
    return this.#read((state, time) => {
      const row = storedRow(state, key)
      return row !== undefined && !isVisible(row, time)
    })
  }

  mayHaveExpired(): boolean {
    return this.#read((state) => findExpired(state, 1)).length > 0
  }

  expired(limit: number): Buffer[] {
    checkLimit(limit)
    return this.#read((state) => findExpired(state, limit)).map(({ key }) => asBuffer(key))
  }
}

/** Returns up to `limit` expiry index entries for rows that await garbage collection. */
export function findExpired(state: StateReader, limit: number): ReturnType<StateReader['expiries']> {
  return state.expiries({ from: 0, to: state.applied.time + 1 }, limit)
}
