/** An in-memory `StateDisk` that lets tests delay or fail each write. */
import { strict as assert } from 'node:assert'
import { Path } from '../../../src/base/files/index.ts'
import type {
  BackendRecovery,
  DiskBuilder,
  ExpiryRange,
  FlushBatch,
  PinnedState,
  RowLimit,
  RowRange,
  StateDisk,
} from '../../../src/state/kv/backend.ts'
import { unpackRow } from '../../../src/state/kv/commands/packed-row.ts'
import { RowCounter } from '../../../src/state/kv/commands/row-counter.ts'
import {
  type AppliedState,
  compareExpiries,
  copyRow,
  type ExpiryEntry,
  emptyCounts,
  initialAppliedState,
  keyToString,
  type Row,
  type StoredCounts,
  stringToKey,
} from '../../../src/state/kv/commands/values.ts'

/** Data that survives a simulated crash. */
export interface DiskContents {
  applied: AppliedState
  counts: StoredCounts
  rows: Map<string, Row>
}

export class MemoryReader implements PinnedState {
  readonly applied: AppliedState
  readonly #rows: ReadonlyMap<string, Row>

  constructor(applied: AppliedState, rows: ReadonlyMap<string, Row>) {
    this.applied = applied
    this.#rows = rows
  }

  get counts(): StoredCounts {
    const counter = new RowCounter(emptyCounts)
    for (const row of this.#rows.values()) counter.add(row)
    return counter.counts
  }

  release(): void {}

  forEachRow(from: Uint8Array | undefined, visit: (row: Row) => boolean): Uint8Array | undefined {
    return this.rows({ from }, { rows: Infinity, bytes: Infinity }).find((row) => !visit(row))?.key
  }

  row(key: Uint8Array): Row | undefined {
    const row = this.#rows.get(keyToString(key))
    return row && copyRow(row)
  }

  rows({ from, to, reverse = false }: RowRange, limit: RowLimit): Row[] {
    const low = from === undefined ? '' : keyToString(from)
    const high = to && keyToString(to)
    const keys = [...this.#rows.keys()]
      .filter((key) => key >= low && (high === undefined || key < high))
      .sort()
    const rows: Row[] = []
    let bytes = 0
    for (const key of reverse ? keys.reverse() : keys) {
      const row = this.row(stringToKey(key))
      if (row === undefined) continue
      rows.push(row)
      bytes += row.key.length + row.value.length
      if (rows.length >= limit.rows || bytes >= limit.bytes) break
    }
    return rows
  }

  expiries({ from, to }: ExpiryRange, limit: number): ExpiryEntry[] {
    return [...this.#rows.values()]
      .flatMap(({ key, expireAt }) =>
        expireAt === undefined ? [] : [{ key: new Uint8Array(key), expireAt }],
      )
      .filter(({ expireAt }) => expireAt >= from && expireAt < to)
      .sort(compareExpiries)
      .slice(0, limit)
  }
}

export class MemoryStateDisk implements StateDisk {
  readonly name = 'state'
  readonly directory = new Path('/state')
  readonly storeId = ''
  readonly #stored: DiskContents
  readonly #beforeWrite: () => Promise<void>

  /** @param beforeWrite Awaited before each write. If it rejects, the write fails with that error. */
  constructor(stored: DiskContents, beforeWrite: () => Promise<void>) {
    this.#stored = stored
    this.#beforeWrite = beforeWrite
  }

  get applied(): AppliedState {
    return this.#stored.applied
  }

  borrowRow(key: Uint8Array): Row | undefined {
    return this.row(key)
  }

  recover(): BackendRecovery {
    return {}
  }

  row(key: Uint8Array): Row | undefined {
    return this.#reader().row(key)
  }

  rows(range: RowRange, limit: RowLimit): Row[] {
    return this.#reader().rows(range, limit)
  }

  expiries(range: ExpiryRange, limit: number): ExpiryEntry[] {
    return this.#reader().expiries(range, limit)
  }

  async write({ applied, counts, rows }: FlushBatch): Promise<void> {
    await this.#beforeWrite()
    for (const [keyString, { row, storedExpiry }] of rows) {
      assert.equal(
        storedExpiry,
        this.#stored.rows.get(keyString)?.expireAt,
        'storedExpiry must match the row on disk',
      )
      if (row === undefined) this.#stored.rows.delete(keyString)
      else this.#stored.rows.set(keyString, unpackRow(keyString, row))
    }
    Object.assign(this.#stored, { applied, counts })
  }

  counts(): StoredCounts {
    return this.#stored.counts
  }

  pin(): MemoryReader {
    return new MemoryReader(this.applied, new Map(this.#stored.rows))
  }

  build(): DiskBuilder {
    return {
      add: () => undefined,
      finish: () => undefined,
      publish: () => {
        Object.assign(this.#stored, emptyDiskContents())
      },
      discard: () => undefined,
    }
  }

  sizeBytes(): number {
    return 0
  }

  close(): void {}

  abort(): undefined {}

  #reader(): MemoryReader {
    return new MemoryReader(this.applied, this.#stored.rows)
  }
}

export function emptyDiskContents(): DiskContents {
  return { applied: initialAppliedState, counts: emptyCounts, rows: new Map() }
}
