/**
 * Errors specific to the key-value store. The store also throws these errors, which it shares with logs:
 * `WriteFailedError` (fatal if `inDoubt`), `PoisonedError`, `CorruptionError`, `FormatVersionError`,
 * `LogLockedError`, `ClosedError`, `InvalidArgumentError` and `SnapshotError`.
 */
import { HoldfastError } from '../../base/index.ts'

/** The store has not been started or was stopped. Call `start()` and retry. */
export class NotServingError extends HoldfastError {
  readonly code = 'HOLDFAST_NOT_SERVING'
  readonly reason = 'other'
  readonly stateMachine: string

  constructor(stateMachine: string, operation: string, state: string) {
    super(`Cannot ${operation}: state machine "${stateMachine}" is ${state}; start it first`)
    this.stateMachine = stateMachine
  }
}
