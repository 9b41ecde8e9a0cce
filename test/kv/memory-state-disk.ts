/** An in-memory `StateDisk` that lets tests delay or fail each write. */
import { strict as assert } from 'node:assert'
import { mkdirSync } from 'node:fs'
import type {
  BackendRecovery,
  ExpiryRange,
  FlushBatch,
  PinnedState,
  RowLimit,
  RowRange,
  StateBuilder,
  StateDisk,
  StateReader,
} from '../../src/kv/backend.ts'
import { unpackRow } from '../../src/kv/core/packed-row.ts'
import {
  compareExpiries,
  copyRow,
  type ExpiryEntry,
  emptyCounts,
  emptyMetadata,
  keyToString,
  type Row,
  type StateFormat,
  type StateMetadata,
  type StoredCounts,
  stringToKey,
} from '../../src/kv/core/values.ts'

/** Data that survives a simulated crash. */
export interface DiskContents {
  metadata: StateMetadata
  counts: StoredCounts
  rows: Map<string, Row>
}

export class MemoryReader implements StateReader {
  readonly metadata: StateMetadata
  readonly #rows: ReadonlyMap<string, Row>

  constructor(metadata: StateMetadata, rows: ReadonlyMap<string, Row>) {
    this.metadata = metadata
    this.#rows = rows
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
  readonly directory: string
  readonly #stored: DiskContents
  readonly #beforeWrite: () => Promise<void>
  #format: StateFormat = { clusterId: '', isTtlEnabled: true }

  /** @param beforeWrite Awaited before each write. If it rejects, the write fails with that error. */
  constructor(directory: string, stored: DiskContents, beforeWrite: () => Promise<void>) {
    this.directory = directory
    this.#stored = stored
    this.#beforeWrite = beforeWrite
  }

  get format(): StateFormat {
    return this.#format
  }

  get metadata(): StateMetadata {
    return this.#stored.metadata
  }

  recover(format: StateFormat): BackendRecovery {
    mkdirSync(this.directory, { recursive: true })
    this.#format = format
    return { isNew: false, replayedEntries: 0, removed: [] }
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

  async write({ metadata, counts, rows }: FlushBatch): Promise<void> {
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
    Object.assign(this.#stored, { metadata, counts })
  }

  counts(): StoredCounts {
    return this.#stored.counts
  }

  pin(): PinnedState {
    const reader = new MemoryReader(this.metadata, new Map(this.#stored.rows))
    return Object.assign(reader, { release: () => undefined })
  }

  build(): StateBuilder {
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

  simulateCrash(): void {}

  #reader(): MemoryReader {
    return new MemoryReader(this.metadata, this.#stored.rows)
  }
}

export function emptyDiskContents(): DiskContents {
  return { metadata: emptyMetadata, counts: emptyCounts, rows: new Map() }
}
