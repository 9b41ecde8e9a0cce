/** Errors shared by the members of Raft and Paxos clusters. */
import { type FailureReason, HoldfastError, messageOf } from './errors.ts'
import { classifyWriteFailure } from './write-failure.ts'

/**
 * The member is out of service because of the failure in `cause`. It reopens or repairs its store by itself. A
 * proposal that is rejected with this error was not submitted, so it is safe to retry on any member.
 */
export class MemberFailedError extends HoldfastError {
  readonly code = 'HOLDFAST_MEMBER_FAILED'
  readonly reason: FailureReason

  constructor(id: number, cause: unknown) {
    super(
      `Member ${id} is out of service until it has reopened its store. Use another member, or retry later. ` +
        `Cause: ${messageOf(cause)}`,
      { cause },
    )
    this.reason =
      cause instanceof HoldfastError ? cause.reason : (classifyWriteFailure(cause)?.reason ?? 'other')
  }
}

/** The member was removed from its cluster. Its id and store cannot be used again. */
export class MemberRemovedError extends HoldfastError {
  readonly code = 'HOLDFAST_MEMBER_REMOVED'
  readonly reason = 'invalid'

  constructor(id: number) {
    super(
      `Member ${id} was removed from the cluster. To use this host again, delete its store and add it with a new id. ` +
        'If the cluster still lists this member, see `holdfast reinstate`',
    )
  }
}

/** An administrative call did not finish in time. It may still take effect, and it is safe to repeat. */
export class MemberTimeoutError extends HoldfastError {
  readonly code = 'HOLDFAST_MEMBER_TIMEOUT'
  readonly reason = 'other'

  constructor(timeoutMs: number, waitingFor: string) {
    super(`Timed out after ${timeoutMs} ms waiting for ${waitingFor}`)
  }
}
