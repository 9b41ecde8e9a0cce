/** Errors shared by the members of Raft and Paxos clusters. */
import { type FailureReason, HoldfastError, messageOf, reasonOf } from './errors.ts'

/** The member was closed, or stopped after a fatal error. In the latter case, `cause` is that error. */
export class MemberClosedError extends HoldfastError {
  readonly code = 'HOLDFAST_MEMBER_CLOSED'
  readonly reason: FailureReason

  constructor(id: number, cause?: unknown) {
    super(cause === undefined ? `Member ${id} is closed` : `Member ${id} has stopped: ${messageOf(cause)}`, {
      cause,
    })
    this.reason = reasonOf(cause)
  }
}

/**
 * The store belongs to another member or cluster, and was not modified. Check the `directory`, `id` and
 * `cluster` options.
 */
export class IdentityMismatchError extends HoldfastError {
  readonly code = 'HOLDFAST_IDENTITY_MISMATCH'
  readonly reason = 'invalid'

  constructor(expected: string, actual: string) {
    super(
      `Cannot open ${expected}: the store belongs to ${actual}. Check the directory, id and cluster options`,
    )
  }
}

/** The member was removed from its cluster. Its id and store cannot be used again. */
export class MemberRemovedError extends HoldfastError {
  readonly code = 'HOLDFAST_MEMBER_REMOVED'
  readonly reason = 'invalid'

  constructor(id: number) {
    super(
      `Member ${id} was removed from the cluster. To use this host again, delete its store and add it with a new id`,
    )
  }
}
