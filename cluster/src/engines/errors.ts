import { type FailureReason, HoldfastError } from 'holdfast'
import { messageOf, reasonOf } from 'holdfast/internal'

/**
 * The consensus engine stopped on a fatal error. Saved data is safe. Fix the cause and restart the member.
 */
export class EngineFailedError extends HoldfastError {
  readonly code = 'HOLDFAST_ENGINE_FAILED'
  readonly reason: FailureReason

  constructor(cause: unknown) {
    super(`The consensus engine has failed: ${messageOf(cause)}. Fix the cause and restart the member`, {
      cause,
    })
    this.reason = reasonOf(cause)
  }
}
