/** A state on a disk that is memory, and that writes when the test says so. */
import { strict as assert } from 'node:assert'
import { mkdirSync } from 'node:fs'
import type {
  BackendRecovery,
  LeaseRange,
  PinnedState,
  RowLimit,
  RowRange,
  StateBuilder,
  StateDisk,
  StateReader,
  StateStep,
} from '../../src/kv/backend.ts'
import { unpackRow } from '../../src/kv/core/packed-row.ts'
import {
  bytesOfText,
  compareLeases,
  copyOf,
  emptyHead,
  type Lease,
  noCounts,
  type Row,
  type StateFormat,
  type StateHead,
  type StoredCounts,
  textOfKey,
} from '../../src/kv/core/values.ts'

/** What outlives a process. */
export interface Stored {
  head: StateHead
  counts: StoredCounts
  rows: Map<string, Row>
}

export class MemoryReader implements StateReader {
  readonly head: StateHead
  readonly #rows: ReadonlyMap<string, Row>

  constructor(head: StateHead, rows: ReadonlyMap<string, Row>) {
    this.head = head
    this.#rows = rows
  }

  row(key: Uint8Array): Row | undefined {
    const row = this.#rows.get(textOfKey(key))
    return row && copyOf(row)
  }

  rows({ from, to, reverse = false }: RowRange, limit: RowLimit): Row[] {
    const low = from === undefined ? '' : textOfKey(from)
    const high = to && textOfKey(to)
    const keys = [...this.#rows.keys()]
      .filter((key) => key >= low && (high === undefined || key < high))
      .sort()
    const rows: Row[] = []
    let bytes = 0
    for (const key of reverse ? keys.reverse() : keys) {
      const row = this.row(bytesOfText(key))
      if (row === undefined) continue
      rows.push(row)
      bytes += row.key.length + row.value.length
      if (rows.length >= limit.rows || bytes >= limit.bytes) break
    }
    return rows
  }

  leases({ from, to }: LeaseRange, limit: number): Lease[] {
    return [...this.#rows.values()]
      .flatMap(({ key, expireAt }) =>
        expireAt === undefined ? [] : [{ key: new Uint8Array(key), expireAt }],
      )
      .filter(({ expireAt }) => expireAt >= from && expireAt < to)
      .sort(compareLeases)
      .slice(0, limit)
  }
}

export class MemoryStateDisk implements StateDisk {
  readonly name = 'state'
  readonly directory: string
  readonly #stored: Stored
  readonly #beforeWrite: () => Promise<void>
  #format: StateFormat = { clusterId: '', isTtlEnabled: true }

  /** @param beforeWrite  a step is written when it resolves, and refused with its error */
  constructor(directory: string, stored: Stored, beforeWrite: () => Promise<void>) {
    this.directory = directory
    this.#stored = stored
    this.#beforeWrite = beforeWrite
  }

  get format(): StateFormat {
    return this.#format
  }

  get head(): StateHead {
    return this.#stored.head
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

  leases(range: LeaseRange, limit: number): Lease[] {
    return this.#reader().leases(range, limit)
  }

  async write({ head, counts, rows }: StateStep): Promise<void> {
    await this.#beforeWrite()
    for (const [text, { row, storedExpiry }] of rows) {
      assert.equal(storedExpiry, this.#stored.rows.get(text)?.expireAt, 'a lease would stay on the disk')
      if (row === undefined) this.#stored.rows.delete(text)
      else this.#stored.rows.set(text, unpackRow(text, row))
    }
    Object.assign(this.#stored, { head, counts })
  }

  counts(): StoredCounts {
    return this.#stored.counts
  }

  pin(): PinnedState {
    const reader = new MemoryReader(this.head, new Map(this.#stored.rows))
    return Object.assign(reader, { release: () => undefined })
  }

  build(): StateBuilder {
    return {
      add: () => undefined,
      finish: () => undefined,
      publish: () => {
        Object.assign(this.#stored, nothingStored())
      },
      discard: () => undefined,
    }
  }

  sizeBytes(): number {
    return 0
  }

  close(): void {}

  abandon(): void {}

  #reader(): MemoryReader {
    return new MemoryReader(this.head, this.#stored.rows)
  }
}

export function nothingStored(): Stored {
  return { head: emptyHead, counts: noCounts, rows: new Map() }
}
