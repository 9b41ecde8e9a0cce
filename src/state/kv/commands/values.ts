/** The data model of the key-value store: rows, expiry times and the applied position. */
import { compareBytes, readU32, readU64, writeU32, writeU64 } from '../../../base/codec/index.ts'
import type { Position } from '../../index.ts'

/** A position without the machine version, which is always 1 for this store. */
export type StatePosition = Omit<Position, 'version'>

/** The position of the last applied batch. Immutable. */
export interface AppliedState extends StatePosition {
  /** Unsigned CRC-32 over the effects of all commands. Equal on all replicas at the same revision. */
  readonly rollingChecksum: number
  /** Limit on the total size of the live keys and values, or 0 if there is none. */
  readonly quotaBytes: number
}

/** The applied state of a new store. */
export const initialAppliedState: AppliedState = Object.freeze({
  index: 0,
  term: 0,
  time: 0,
  revision: 0,
  rollingChecksum: 0,
  quotaBytes: 0,
})

export const positionFields = ['index', 'term', 'time', 'revision'] as const
export const appliedBytes = 44

/** Encodes u64 index, u64 term, u64 time, u64 revision, u32 rolling checksum and u64 quota. */
export function encodeApplied(applied: AppliedState): Uint8Array {
  const bytes = new Uint8Array(appliedBytes)
  for (const [slot, field] of positionFields.entries()) writeU64(bytes, 8 * slot, applied[field])
  writeU32(bytes, 32, applied.rollingChecksum)
  writeU64(bytes, 36, applied.quotaBytes)
  return bytes
}

export function decodeApplied(bytes: Uint8Array): AppliedState {
  return Object.freeze({
    index: readU64(bytes, 0),
    term: readU64(bytes, 8),
    time: readU64(bytes, 16),
    revision: readU64(bytes, 24),
    rollingChecksum: readU32(bytes, 32),
    quotaBytes: readU64(bytes, 36),
  })
}

/** A stored key with its value and metadata. Backends also return rows that have expired. */
export interface Row {
  readonly key: Uint8Array
  readonly value: Uint8Array
  /** Revision of the command that created the key. Reset when a deleted or expired key is recreated. */
  readonly createRevision: number
  /** Revision of the command that last wrote the value. */
  readonly modRevision: number
  /** Expiry time on the replicated clock, from 1 to 2^53 - 1 ms, or `undefined` if the key has no TTL. */
  readonly expireAt: number | undefined
}

/** Returns a deep copy of `row`. */
export function copyRow(row: Row): Row {
  return { ...row, key: new Uint8Array(row.key), value: new Uint8Array(row.value) }
}

/** An entry in the expiry index, which is ordered by `expireAt` and then by key. */
export interface ExpiryEntry {
  readonly expireAt: number
  readonly key: Uint8Array
}

/** The part of a row that the totals and the expiry index depend on. It does not retain the value. */
export interface RowSummary {
  /** Size of the key and value. */
  readonly bytes: number
  readonly expireAt: number | undefined
  readonly modRevision: number
}

export function summarizeRow({ key, value, expireAt, modRevision }: Row): RowSummary {
  return { bytes: key.length + value.length, expireAt, modRevision }
}

/** Totals over all stored rows, including expired rows that await garbage collection. */
export interface StoredCounts {
  readonly keys: number
  /** Number of rows that have a TTL. */
  readonly expiringKeys: number
  /** Total size of keys and values. */
  readonly bytes: number
  /**
   * Sum of a hash of each row's revision and expiry time, modulo 2^32. It detects a row that has reverted to
   * an earlier version, which the row's own checksum cannot do. Absent for a state that is verified as a
   * whole when it is loaded.
   */
  readonly versionSum?: number | undefined
}

export const emptyCounts: StoredCounts = Object.freeze({ keys: 0, expiringKeys: 0, bytes: 0 })

/** Returns whether the row is still unexpired at `time`. */
export function isVisible(row: Pick<Row, 'expireAt'>, time: number): boolean {
  return row.expireAt === undefined || row.expireAt > time
}

/** Converts a key to a Latin-1 string for use in maps, preserving order. Inverse of {@link stringToKey}. */
export function keyToString(key: Uint8Array): string {
  // Fast path: creating a Buffer view costs more than the conversion itself.
  if (key instanceof Buffer) return key.toString('latin1')
  return Buffer.from(key.buffer, key.byteOffset, key.length).toString('latin1')
}

export function stringToKey(keyString: string): Uint8Array {
  return new Uint8Array(Buffer.from(keyString, 'latin1'))
}

/** Returns the smallest key that sorts after `key`. */
export function keyAfter(key: Uint8Array): Uint8Array {
  const after = new Uint8Array(key.length + 1)
  after.set(key)
  return after
}

/** Compares by expiry time and then by key. */
export function compareExpiries(left: ExpiryEntry, right: ExpiryEntry): number {
  return left.expireAt - right.expireAt || compareBytes(left.key, right.key)
}
