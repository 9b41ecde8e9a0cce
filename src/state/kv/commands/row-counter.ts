import { readU64, writeU64 } from '../../../base/codec/index.ts'
import { type Row, type RowSummary, type StoredCounts, summarizeRow } from './values.ts'

/** Maintains `StoredCounts` as rows are added and removed. */
export class RowCounter implements StoredCounts {
  keys: number
  expiringKeys: number
  bytes: number
  versionSum: number

  constructor({ keys, expiringKeys, bytes, versionSum = 0 }: StoredCounts) {
    this.keys = keys
    this.expiringKeys = expiringKeys
    this.bytes = bytes
    this.versionSum = versionSum
  }

  get counts(): StoredCounts {
    const { keys, expiringKeys, bytes, versionSum } = this
    return Object.freeze({ keys, expiringKeys, bytes, versionSum })
  }

  add(row: Row): void {
    this.#change(summarizeRow(row), 1)
  }

  remove(row: RowSummary): void {
    this.#change(row, -1)
  }

  /** Describes how these totals differ from the stored ones, if they do. */
  findMismatch(stored: StoredCounts): string | undefined {
    const [found, expected] = [this, stored].map(
      ({ keys, expiringKeys, bytes }) => `${keys} rows (${expiringKeys} with a TTL) of ${bytes} bytes`,
    )
    if (found !== expected) return `the state has ${found}, expected ${expected}`
    const { versionSum = this.versionSum } = stored
    return versionSum === this.versionSum ? undefined : 'the state has an outdated version of a row'
  }

  #change({ bytes, expireAt, modRevision }: RowSummary, sign: 1 | -1): void {
    const hash = mix(mix(modRevision) + (expireAt ?? 0))
    this.versionSum = (this.versionSum + sign * hash) >>> 0
    this.keys += sign
    this.bytes += sign * bytes
    if (expireAt !== undefined) this.expiringKeys += sign
  }
}

/**
 * Scrambles the low 32 bits of an integer, with the finalizer of MurmurHash3. It is not linear, so that opposite changes
 * to two rows do not cancel out in a sum.
 */
function mix(value: number): number {
  const first = Math.imul(value ^ (value >>> 16), 0x85ebca6b)
  const second = Math.imul(first ^ (first >>> 13), 0xc2b2ae35)
  return (second ^ (second >>> 16)) >>> 0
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
