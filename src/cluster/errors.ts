/** Errors thrown by cluster members, in addition to the errors of the underlying store. */
import { HoldfastError } from '../base/index.ts'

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
