/** Expiry and size queries. */

import { checkBytes } from '../../../base/index.ts'
import type { StateReader } from '../backend.ts'
import { isVisible, type StoredCounts } from '../commands/values.ts'
import type { ExpiryView, StateSize } from '../types.ts'
import { asBuffer, checkLimit, storedRow } from './reads.ts'

interface CountedState extends StateReader {
  counts(): StoredCounts
}

const noLimit = Number.MAX_SAFE_INTEGER

/** Runs a query on the current state at the time of a read, or throws if the store is not serving. */
type ReadState = <T>(query: (state: CountedState, time: number) => T) => T

export class StoredExpiries implements ExpiryView {
  readonly #read: ReadState

  constructor(read: ReadState) {
    this.#read = read
  }

  get size(): number {
    return this.#read(visibleSize).expiringKeys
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

/** Returns the stored totals minus the rows that are expired at `time`. */
export function visibleSize(state: CountedState, time: number): StateSize {
  const { keys, expiringKeys, bytes } = state.counts()
  const expired = state.expiries({ from: 0, to: time + 1 }, noLimit)
  const expiredBytes = expired.reduce(
    (sum, { key }) => sum + key.length + (state.row(key)?.value.length ?? 0),
    0,
  )
  return {
    keys: keys - expired.length,
    expiringKeys: expiringKeys - expired.length,
    bytes: bytes - expiredBytes,
    quotaBytes: state.applied.quotaBytes,
  }
}
