/** Creates and classifies snapshot errors. */

import {
  FormatVersionError,
  formatValue,
  hasCode,
  ReadFailedError,
  ReplicaMismatchError,
  SnapshotError,
} from '../../base/index.ts'
import { parseSnapshotId } from './snapshot-id.ts'
import type { SnapshotInfo, UnusableSnapshot } from './snapshot-info.ts'

/** Creates the error for a snapshot that exists but is corrupt or incomplete. */
export function unusableSnapshotError(
  id: string,
  kind: 'corrupt' | 'incomplete',
  detail: string,
  cause?: unknown,
): SnapshotError {
  const message = `Cannot use snapshot ${id}: ${detail}. Use an older snapshot or fetch one from a peer, then remove this one`
  return new SnapshotError({ snapshot: id, kind }, message, cause === undefined ? undefined : { cause })
}

/**
 * Creates the error for snapshots that belong to the log `ownerId`, but were found with another.
 * @param subject Names the snapshot or its store.
 */
export function foreignSnapshotError(
  log: { readonly name: string; readonly id: string },
  subject: string,
  ownerId: string,
): ReplicaMismatchError {
  const detail =
    `${subject} belongs to the log with ID ${ownerId}, but this log has ID ${log.id}. Check both paths. ` +
    'If that other log was removed, delete its snapshots, or give this log another directory'
  return new ReplicaMismatchError('cluster', log.name, undefined, detail)
}

export function snapshotNotFound(id: string, operation: string): SnapshotError {
  const quoted = parseSnapshotId(id) === undefined ? formatValue(id) : `"${id}"`
  const message = `Cannot ${operation} snapshot ${quoted}: not found. Use an ID returned by list()`
  return new SnapshotError({ snapshot: id, kind: 'notFound' }, message)
}

export function snapshotsClosed(name: string, operation: string): SnapshotError {
  const message = `Cannot ${operation}: snapshot store "${name}" is closed. Reopen it first`
  return new SnapshotError({ snapshot: undefined, kind: 'closed' }, message)
}

export function snapshotAborted(id: string, cause?: unknown): SnapshotError {
  const message = `Cannot finish snapshot ${id}: it was aborted and its data was discarded. Create a new snapshot`
  return new SnapshotError({ snapshot: id, kind: 'closed' }, message, { cause })
}

export function checksumMismatch(
  { id, index, bytes, sha256 }: SnapshotInfo,
  expected: string,
): SnapshotError {
  const message =
    `Cannot publish the snapshot at index ${index}: its ${bytes} bytes have SHA-256 ${sha256}, expected ${expected}. ` +
    'The data ended early or was altered, and has been discarded. Transfer it again'
  return new SnapshotError({ snapshot: id, kind: 'corrupt' }, message)
}

/** Returns whether `error` shows that the snapshot itself is unusable, as opposed to inaccessible. */
export function isUnusableSnapshotError(error: unknown): error is UnusableSnapshot['error'] {
  if (error instanceof FormatVersionError) return true
  return error instanceof SnapshotError && (error.kind === 'corrupt' || error.kind === 'incomplete')
}

/** Returns whether a retry or a newer version of Holdfast might read the snapshot despite `error`. */
export function mayBeIntact(error: UnusableSnapshot['error']): boolean {
  return error instanceof FormatVersionError || isDataLoss(error.cause)
}

/**
 * If `error` only says that the disk failed to read a snapshot, returns that failure, which a retry may cure.
 */
export function toReadFailure(log: string, error: unknown): ReadFailedError | undefined {
  if (!isUnusableSnapshotError(error) || !isDataLoss(error.cause)) return undefined
  return new ReadFailedError({ log, reason: 'io', cause: error.cause })
}

export function isNotFound(error: unknown): boolean {
  return error instanceof SnapshotError && error.kind === 'notFound'
}

/** Returns whether `error` indicates data loss. Errors such as EMFILE do not imply a bad snapshot. */
export function isDataLoss(error: unknown): boolean {
  return hasCode(error, 'EIO')
}
