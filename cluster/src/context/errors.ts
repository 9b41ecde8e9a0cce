/** Errors thrown by cluster members, in addition to the errors of the underlying store. */

import { type FailureReason, HoldfastError } from 'holdfast'
import { classifyWriteFailure, messageOf } from 'holdfast/internal'

/**
 * The store was emptied or restored from an older copy, so it lacks votes or entries that the cluster relies
 * on. The store is marked, and does not open again unless `holdfast-cluster reinstate` removes the mark.
 */
export class StaleStoreError extends HoldfastError {
  readonly code = 'HOLDFAST_STALE_STORE'
  readonly reason = 'missing'

  constructor(id: number, detail: string) {
    super(
      `The store of member ${id} is stale: ${detail}. Mount its current volume, ` +
        'or remove the member and add one with a new id and an empty directory. ' +
        'If this volume is the current one, see `holdfast-cluster reinstate`',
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

/**
 * The member's state differs from that of a majority of the voters. It stays `failed` until it is closed, and keeps
 * its files and its machine's state, because the majority may be wrong. Its store is marked, and does not open again.
 */
export class StateDivergedError extends HoldfastError {
  readonly code = 'HOLDFAST_STATE_DIVERGED'
  readonly reason = 'corrupt'

  constructor(id: number, index: number) {
    super(
      `The state of member ${id} has diverged: a majority of the voters has another checksum at index ${index}. ` +
        'Nothing was discarded, but this store cannot be started again. If the machine has a bug, this may be the ' +
        'only correct state, so compare the states before you stop any member. If the majority is right, stop ' +
        `this one, run "holdfast-cluster members DIR remove ${id}" on a healthy one, start a member with a new id ` +
        'and an empty directory, and run "holdfast-cluster members DIR add ID HOST:PORT"',
    )
  }
}

/** The member's store has the damage in `cause`, which the member cannot repair. */
export class MemberDamagedError extends HoldfastError {
  readonly code = 'HOLDFAST_MEMBER_DAMAGED'
  readonly reason = 'corrupt'

  constructor(id: number, why: string, cause: unknown) {
    super(
      `Member ${id} cannot repair its store, because ${why}. To replace it, run "holdfast-cluster members DIR remove ${id}" ` +
        'on a healthy member, and add a member with a new id and an empty directory. If this is the last copy, ' +
        'try "holdfast-cluster restore" on it. If that refuses, ' +
        `restore a backup, and read what is newer with "holdfast-cluster dump" in DIR and DIR/state. Cause: ${messageOf(cause)}`,
      { cause },
    )
  }
}

/**
 * The member is out of service because of the failure in `cause`. It reopens or repairs its store by itself,
 * unless its state has diverged. A proposal that is rejected with this error was not submitted, so it is safe to
 * retry on any member.
 */
export class MemberFailedError extends HoldfastError {
  readonly code = 'HOLDFAST_MEMBER_FAILED'
  readonly reason: FailureReason

  constructor(id: number, cause: unknown) {
    super(`Member ${id} is out of service. Use another member, or retry later. Cause: ${messageOf(cause)}`, {
      cause,
    })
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
        'If the cluster still lists this member, see `holdfast-cluster reinstate`',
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

/** A write was refused, because it would grow the store beyond its quota. No key was changed. */
export class QuotaExceededError extends HoldfastError {
  readonly code = 'HOLDFAST_QUOTA_EXCEEDED'
  readonly reason = 'no_space'

  constructor() {
    super(
      'Cannot write the key: the store would exceed its quota, which store.size() reports. Delete keys or ' +
        'raise the quota with setQuota(). If the write had an idempotency key, retry with a new one',
    )
  }
}
