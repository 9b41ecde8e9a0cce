/** Classifies the errors that end a run of a member. */
import {
  ClosedError,
  CorruptionError,
  PurgeRefusedError,
  ReplicaMismatchError,
  SnapshotError,
} from 'holdfast'
import { causesOf, findStorageFailure } from 'holdfast/internal'
import { MemberDamagedError, MemberFailedError, StateDivergedError } from './errors.ts'

/** Returns the cause of `error` if it is data that was lost or corrupted, and that a peer may supply. */
export function findDamage(error: unknown): Error | undefined {
  // After a failed read, the data may still be intact.
  if (error instanceof MemberDamagedError || findStorageFailure(error)) return undefined
  return causesOf(error).find(
    (cause) =>
      cause instanceof CorruptionError ||
      // A member purges only behind a snapshot that it has stored, so that snapshot has been damaged since.
      cause instanceof PurgeRefusedError ||
      (cause instanceof ReplicaMismatchError && cause.kind === 'gap') ||
      (cause instanceof SnapshotError && (cause.reason === 'corrupt' || cause.kind === 'notFound')),
  )
}

/** Returns the error for the calls that are pending when a member stops because of `cause`, if any. */
export function toStopError(id: number, cause: unknown): ClosedError | MemberFailedError {
  if (cause instanceof StateDivergedError) return new MemberFailedError(id, cause)
  const failure = findStorageFailure(cause) ?? findDamage(cause)
  return failure ? new MemberFailedError(id, failure) : new ClosedError('member', id, { cause })
}
