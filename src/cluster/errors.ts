/** Errors thrown by cluster members, in addition to the errors of the underlying store. */
import { type FailureReason, HoldfastError, messageOf, reasonOf } from '../base/index.ts'

/** The proposal did not take effect and never will. It is safe to propose the command again. */
export class NotCommittedError extends HoldfastError {
  readonly code = 'HOLDFAST_NOT_COMMITTED'
  readonly reason = 'other'

  constructor(detail: string, options?: ErrorOptions) {
    super(`Proposal was not committed: ${detail}`, options)
  }
}

/**
 * The proposal may have been committed, or may be committed later. Retry it on any member with this `id`:
 * proposals are deduplicated by id, so the command is applied at most once.
 */
export class OutcomeUnknownError extends HoldfastError {
  readonly code = 'HOLDFAST_OUTCOME_UNKNOWN'
  readonly reason = 'other'
  readonly id: string

  constructor(id: string, detail: string, options?: ErrorOptions) {
    super(
      `Proposal outcome is unknown: ${detail}. Retry with id "${id}" so that the command is not applied twice`,
      options,
    )
    this.id = id
  }
}

/**
 * The proposal was applied exactly once, but this member does not have its result, because snapshots do not
 * store results. Read the state instead of retrying.
 */
export class ResultLostError extends HoldfastError {
  readonly code = 'HOLDFAST_RESULT_LOST'
  readonly reason = 'other'
  readonly id: string

  constructor(id: string) {
    super(
      `Proposal "${id}" was applied, but its result is no longer available on this member. Read the state instead`,
    )
    this.id = id
  }
}

/** A read timed out before a quorum confirmed it. It is safe to retry on any member. */
export class NoQuorumError extends HoldfastError {
  readonly code = 'HOLDFAST_NO_QUORUM'
  readonly reason = 'other'

  constructor() {
    super(
      'Read timed out waiting for a quorum. Check that a majority of the members are running and can reach each other',
    )
  }
}

/**
 * The state machine threw. The member has stopped, because its state could otherwise diverge from the other
 * replicas. Fix the cause and restart the member.
 */
export class MachineFailedError extends HoldfastError {
  readonly code = 'HOLDFAST_MACHINE_FAILED'
  readonly reason = 'other'
  /** Log index at which the state machine threw. */
  readonly index: number

  constructor(index: number, cause: unknown) {
    super(
      `State machine threw at index ${index}: ${messageOf(cause)}. Fix the cause and restart the member`,
      { cause },
    )
    this.index = index
  }
}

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
