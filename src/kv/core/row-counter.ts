import { readU64, writeU64 } from '../../codec/index.ts'
import { type Row, type RowSummary, type StoredCounts, summarizeRow } from './values.ts'

/** Maintains `StoredCounts` as rows are added and removed. */
export class RowCounter implements StoredCounts {
  keys: number
  expiringKeys: number
  bytes: number

  constructor({ keys, expiringKeys, bytes }: StoredCounts) {
    this.keys = keys
    this.expiringKeys = expiringKeys
    this.bytes = bytes
  }

  get counts(): StoredCounts {
    return Object.freeze({ keys: this.keys, expiringKeys: this.expiringKeys, bytes: this.bytes })
  }

  add(row: Row): void {
    this.#change(summarizeRow(row), 1)
  }

  remove(row: RowSummary): void {
    this.#change(row, -1)
  }

  #change({ bytes, expireAt }: RowSummary, sign: 1 | -1): void {
    this.keys += sign
    this.bytes += sign * bytes
    if (expireAt !== undefined) this.expiringKeys += sign
  }
}

export const countsBytes = 24

/** Encodes u64 rows, u64 rows with a TTL, and u64 key and value bytes. */
export function encodeCounts(counts: StoredCounts): Uint8Array {
  const bytes = new Uint8Array(countsBytes)
  writeU64(bytes, 0, counts.keys)
  writeU64(bytes, 8, counts.expiringKeys)
  writeU64(bytes, 16, counts.bytes)
  return bytes
}

export function decodeCounts(bytes: Uint8Array): StoredCounts {
  return { keys: readU64(bytes, 0), expiringKeys: readU64(bytes, 8), bytes: readU64(bytes, 16) }
}
