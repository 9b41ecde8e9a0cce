/** What can be wrong with a snapshot, in one wording. */

import { FormatVersionError, SnapshotError } from '../base/index.ts'
import { hasCode } from '../files/index.ts'
import type { UnusableSnapshot } from './snapshot-info.ts'

/** The error of a snapshot that is there and is not what was written. */
export function snapshotDefect(
  id: string,
  kind: 'corrupt' | 'incomplete',
  what: string,
  cause?: unknown,
): SnapshotError {
  const message = `Cannot use snapshot ${id}: ${what}; use an older one, or fetch one from a peer, and then remove it`
  return new SnapshotError({ snapshot: id, kind }, message, cause === undefined ? undefined : { cause })
}

export function snapshotNotFound(id: string, operation: string): SnapshotError {
  const message = `Cannot ${operation} snapshot "${String(id)}": there is none of that id; choose one of those that list() gives`
  return new SnapshotError({ snapshot: id, kind: 'notFound' }, message)
}

export function snapshotsClosed(name: string, operation: string): SnapshotError {
  const message = `Cannot ${operation} on snapshots "${name}": the store is closed; open it again`
  return new SnapshotError({ snapshot: undefined, kind: 'closed' }, message)
}

export function writingEnded(id: string, cause?: unknown): SnapshotError {
  const message = `Cannot finish snapshot ${id}: its writing was aborted and nothing of it is left; create another`
  return new SnapshotError({ snapshot: id, kind: 'closed' }, message, { cause })
}

/** Whether `error` says that a snapshot cannot be used, rather than that nobody could look. */
export function saysUnusable(error: unknown): error is UnusableSnapshot['error'] {
  if (error instanceof FormatVersionError) return true
  return error instanceof SnapshotError && (error.kind === 'corrupt' || error.kind === 'incomplete')
}

/** Whether the disk says that it lost what was on it; anything else (too many open files) says nothing of the snapshot. */
export function isLoss(error: unknown): boolean {
  return hasCode(error, 'EIO')
}

export function isAbsent(error: unknown): boolean {
  return hasCode(error, 'ENOENT')
}
