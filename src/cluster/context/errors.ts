/** Errors thrown by cluster members, in addition to the errors of the underlying store. */
import { formatValue, HoldfastError, messageOf } from '../../base/index.ts'

/**
 * The store was emptied or restored from an older copy, so it lacks votes or entries that the cluster relies
 * on. The store is marked, and does not open again unless `holdfast reinstate` removes the mark.
 */
export class StaleStoreError extends HoldfastError {
  readonly code = 'HOLDFAST_STALE_STORE'
  readonly reason = 'missing'

  constructor(id: number, detail: string) {
    super(
      `The store of member ${id} is stale: ${detail}. Mount its current volume, ` +
        'or remove the member and add one with a new id and an empty directory. ' +
        'If this volume is the current one, see `holdfast reinstate`',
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

/** The member's state differs from that of a majority of the voters. It stops serving and repairs itself. */
export class StateDivergedError extends HoldfastError {
  readonly code = 'HOLDFAST_STATE_DIVERGED'
  readonly reason = 'corrupt'

  constructor(id: number, index?: number) {
    super(
      `The state of member ${id} has diverged: a majority of the voters has another checksum` +
        `${index === undefined ? '' : ` at index ${index}`}. Check its disk and memory, and that the machine is deterministic`,
    )
  }
}

/** The member's store has the damage in `cause`, which the member cannot repair. */
export class MemberDamagedError extends HoldfastError {
  readonly code = 'HOLDFAST_MEMBER_DAMAGED'
  readonly reason = 'corrupt'

  constructor(id: number, why: string, cause: unknown) {
    super(
      `Member ${id} cannot repair its store, because ${why}. To replace it, run "holdfast members DIR remove ${id}" ` +
        'on a healthy member, and add a member with a new id and an empty directory. If this is the last copy, ' +
        `use "holdfast salvage". Cause: ${messageOf(cause)}`,
      { cause },
    )
  }
}

/** A lock may have another holder, because it could not be renewed in time, or its key was changed. */
export class LockLostError extends HoldfastError {
  readonly code = 'HOLDFAST_LOCK_LOST'
  readonly reason = 'other'

  constructor(key: Uint8Array, detail: string, cause?: unknown) {
    super(
      `Lost the lock ${formatValue(Buffer.from(key).toString())}: ${detail}. ` +
        'Stop using what it protects, and acquire it again',
      { cause },
    )
  }
}
