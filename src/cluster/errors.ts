/** Errors thrown by cluster members, in addition to the errors of the underlying store. */
import { type FailureReason, HoldfastError, messageOf, reasonOf } from '../base/index.ts'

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

/**
 * The store was emptied or restored from an older copy, so it lacks votes or entries that the cluster relies
 * on. The store is marked and never opens again.
 */
export class StaleStoreError extends HoldfastError {
  readonly code = 'HOLDFAST_STALE_STORE'
  readonly reason = 'missing'

  constructor(id: number, detail: string) {
    super(
      `The store of member ${id} is stale: ${detail}. Mount its current volume, ` +
        'or remove the member and add one with a new id and an empty directory',
    )
  }
}

/** A membership change was rejected because the available voters would not form a quorum. Nothing changed. */
export class QuorumLossError extends HoldfastError {
  readonly code = 'HOLDFAST_QUORUM_LOSS'
  readonly reason = 'other'

  constructor(action: string, voters: readonly number[], unavailable: readonly number[]) {
    super(
      `Cannot ${action}: voters [${voters.join(', ')}] would have no quorum without [${unavailable.join(', ')}]. ` +
        'First restart or remove the failed members, or add another member',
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
