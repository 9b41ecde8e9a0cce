/** What is known of a snapshot, before it is written and after. */
import {
  checkIndex,
  type FormatVersionError,
  InvalidArgumentError,
  type SnapshotError,
  show,
} from '../base/index.ts'

export const membershipBytesMax: number = 1024 * 1024

/** What a snapshot is of: the caller's part. */
export interface SnapshotMeta {
  /** Index of the last entry that the snapshot covers. A safe integer >= 0. */
  readonly index: number
  /** Term of that entry. A safe integer >= 0. */
  readonly term: number
  /** Who was a member at that entry, in the engine's own encoding: at most 1 MiB. Default: none. */
  readonly membership?: Uint8Array | undefined
}

/** A snapshot that is published: whole, and durable. */
export interface SnapshotInfo extends SnapshotMeta {
  /** Unique; sorts, as a string, as snapshots are ordered. */
  readonly id: string
  /** Length of the data. */
  readonly bytes: number
  /** Of the data, as 64 lower-case hexadecimal digits. */
  readonly sha256: string
  /** When its writing began, by this machine's clock: milliseconds since 1970. */
  readonly createdAt: number
}

/** What is known of a snapshot before its data. */
export type SnapshotHead = Omit<SnapshotInfo, 'bytes' | 'sha256'>

/** A snapshot that is there and cannot be used. It is kept: what is to become of it is for the operator to decide. */
export interface UnusableSnapshot {
  readonly id: string
  readonly error: SnapshotError | FormatVersionError
}

/** @throws {InvalidArgumentError} `meta` is not what a snapshot can be of */
export function checkMeta(meta: SnapshotMeta): void {
  const given: unknown = meta
  if (typeof given !== 'object' || given === null) {
    throw new InvalidArgumentError(
      'meta',
      `Cannot create a snapshot of ${show(given)}: give its index and its term`,
    )
  }
  checkIndex('index', meta.index)
  checkIndex('term', meta.term)
  const { membership } = meta
  if (membership === undefined) return
  if (membership instanceof Uint8Array && membership.length <= membershipBytesMax) return
  const said = membership instanceof Uint8Array ? `${membership.length} bytes` : show(membership)
  throw new InvalidArgumentError(
    'membership',
    `Cannot use ${said} as membership: it is a Uint8Array of at most ${membershipBytesMax} bytes`,
  )
}
