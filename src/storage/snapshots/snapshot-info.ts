/** Snapshot metadata types and validation. */
import { isUint8Array } from 'node:util/types'
import {
  checkIndex,
  checkOptions,
  copyBytes,
  type FormatVersionError,
  formatValue,
  InvalidArgumentError,
  invalidArgument,
  type SnapshotError,
} from '../../base/index.ts'

/** Maximum size of the membership in a snapshot's metadata: 1 MiB. */
export const maxMembershipBytes: number = 1024 * 1024
export const maxControlBytes: number = 16 * 1024 * 1024

/** Metadata that the caller supplies when creating a snapshot. */
export interface SnapshotMeta {
  /**
   * Under Raft, the index of the last entry that the snapshot covers. **Under Paxos, the number of entries that
   * it covers**, which is the index of the last one plus 1. A safe integer >= 0.
   */
  readonly index: number
  /** Term of the last entry that it covers, or 0 under Paxos. A safe integer >= 0. */
  readonly term: number
  /** Cluster membership at that entry, in the engine's encoding. At most 1 MiB. Default: none. */
  readonly membership?: Uint8Array | undefined
  /** The engine's own state at that entry, such as the sessions of its clients. At most 16 MiB. Default: none. */
  readonly control?: Uint8Array | undefined
}

/** Metadata of a published snapshot, which is complete and durable. */
export interface SnapshotInfo extends SnapshotMeta {
  /** Unique ID. IDs sort lexicographically from oldest to newest. */
  readonly id: string
  /** Length of the data. */
  readonly bytes: number
  /** SHA-256 of the data, as 64 lowercase hexadecimal digits. */
  readonly sha256: string
  /** Unix time in milliseconds at which writing started, according to the local clock. */
  readonly createdAt: number
}

/** Metadata available before the data is written. */
export type StagedSnapshotInfo = Omit<SnapshotInfo, 'bytes' | 'sha256'>

/** A snapshot that is corrupt, incomplete or in a newer format. It is kept for the operator to inspect. */
export interface UnusableSnapshot {
  readonly id: string
  readonly error: SnapshotError | FormatVersionError
}

const metaFields = ['index', 'term', 'membership', 'control', 'sha256']
const computedFields = ['id', 'bytes', 'createdAt']

/**
 * Returns a copy of `meta`. It may describe a peer's snapshot, and then has the `sha256` that the data must
 * match.
 * @throws {InvalidArgumentError} If a field is invalid or unknown.
 */
export function copyMeta(meta: SnapshotMeta): SnapshotMeta & { readonly sha256?: string | undefined } {
  checkMeta(meta)
  const { index, term, membership, control, sha256 } = meta as Partial<SnapshotInfo> & SnapshotMeta
  if (sha256 !== undefined) checkSha256('sha256', sha256)
  return {
    index,
    term,
    membership: membership && copyBytes('membership', membership),
    control: control && copyBytes('control', control),
    sha256,
  }
}

export function checkSha256(argument: string, value: unknown): void {
  if (typeof value === 'string' && /^[0-9a-f]{64}$/.test(value)) return
  throw invalidArgument(
    argument,
    "the `sha256` of the sender's snapshot, as 64 lowercase hexadecimal digits",
    value,
  )
}

function checkMeta(meta: SnapshotMeta): void {
  const value: unknown = meta
  if (typeof value !== 'object' || value === null) {
    throw new InvalidArgumentError(
      'meta',
      `Invalid snapshot metadata ${formatValue(value)}: expected { index, term, membership? }`,
    )
  }
  // The store computes these fields itself. All of them together mean that the caller has passed a
  // `SnapshotInfo`, whereas only some of them are probably misplaced options.
  const isInfo = computedFields.every((name) => name in value)
  checkOptions(meta, isInfo ? [...metaFields, ...computedFields] : metaFields)
  checkIndex('index', meta.index)
  checkIndex('term', meta.term)
  checkOptionalBytes('membership', meta.membership, maxMembershipBytes)
  checkOptionalBytes('control', meta.control, maxControlBytes)
}

function checkOptionalBytes(argument: string, value: unknown, maxBytes: number): void {
  if (value === undefined || (isUint8Array(value) && value.length <= maxBytes)) return
  const actual = isUint8Array(value) ? `${value.length} bytes` : formatValue(value)
  throw new InvalidArgumentError(
    argument,
    `Invalid ${argument}: expected a Uint8Array of at most ${maxBytes} bytes, got ${actual}`,
  )
}
