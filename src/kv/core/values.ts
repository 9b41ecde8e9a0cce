/** The data model of the key-value store: rows, expiry times, the applied position and the membership. */
import type { LogId } from '../../raft/index.ts'

/** The position of the last applied entry, with the clock and checksum at that point. Immutable. */
export interface AppliedState extends LogId {
  /** Replicated clock: the highest timestamp applied so far, in milliseconds. Initially 0. */
  readonly clock: number
  /** Unsigned CRC-32 over the effects of all applied entries. Equal on all replicas at the same index. */
  readonly rollingChecksum: number
}

/** The applied state of a new store. */
export const initialAppliedState: AppliedState = Object.freeze({
  index: 0,
  term: 0,
  clock: 0,
  rollingChecksum: 0,
})

/** The cluster membership in the consensus engine's own encoding, and the ID of the entry that set it. */
export interface AppliedMembership {
  readonly at: LogId
  readonly bytes: Uint8Array
}

/** A stored key with its value and metadata. Backends also return rows that have expired. */
export interface Row {
  readonly key: Uint8Array
  readonly value: Uint8Array
  /** Index of the entry that created the key. Reset when a deleted or expired key is recreated. */
  readonly createIndex: number
  /** Index of the entry that last wrote the value. */
  readonly modIndex: number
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

/** All replicated state other than the rows. */
export interface StateMetadata {
  readonly applied: AppliedState
  readonly membership: AppliedMembership | undefined
}

export const emptyMetadata: StateMetadata = Object.freeze({
  applied: initialAppliedState,
  membership: undefined,
})

/** Settings that are fixed at creation and must match on all replicas. */
export interface StateFormat {
  /** Cluster ID of 0 to 64 characters. Snapshots from another cluster are rejected. */
  readonly clusterId: string
  /** Whether commands may set TTLs. */
  readonly isTtlEnabled: boolean
}

/** Totals over all stored rows, including expired rows that await garbage collection. */
export interface StoredCounts {
  readonly keys: number
  /** Number of rows that have a TTL. */
  readonly expiringKeys: number
  /** Total size of keys and values. */
  readonly bytes: number
}

export const emptyCounts: StoredCounts = Object.freeze({ keys: 0, expiringKeys: 0, bytes: 0 })

/** Returns whether the row is still unexpired at `clock`. */
export function isVisible(row: Pick<Row, 'expireAt'>, clock: number): boolean {
  return row.expireAt === undefined || row.expireAt > clock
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

/** Compares by expiry time and then by key. */
export function compareExpiries(left: ExpiryEntry, right: ExpiryEntry): number {
  return left.expireAt - right.expireAt || Buffer.compare(left.key, right.key)
}
