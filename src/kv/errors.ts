/**
 * Errors specific to the key-value store. The store also throws these errors, which it shares with logs:
 * `WriteFailedError` (fatal if `inDoubt`), `PoisonedError`, `CorruptionError`, `FormatVersionError`,
 * `LogLockedError`, `LogClosedError`, `InvalidArgumentError` and `SnapshotError`.
 */
import { HoldfastError } from '../base/index.ts'

/** The validation rule that a batch violated. */
export type BatchRejectionKind = 'unordered' | 'gap' | 'termRegression' | 'missingPayload' | 'tooLarge'

/** The batch is malformed or too large. Nothing was applied, and the store remains usable. */
export class BatchRejectedError extends HoldfastError {
  readonly code = 'HOLDFAST_BATCH_REJECTED'
  readonly reason = 'invalid'
  readonly kind: BatchRejectionKind
  /** Index of the invalid entry. For `tooLarge`, the first index in the batch. */
  readonly index: number

  constructor(kind: BatchRejectionKind, index: number, detail: string) {
    super(`Cannot apply entry ${index}: ${detail}. No entry in the batch was applied`)
    this.kind = kind
    this.index = index
  }
}

/**
 * A committed entry cannot be decoded. The store fails, because skipping the entry would make this replica
 * diverge. Reopen it with a Holdfast version or codec that can decode the entry.
 */
export class UndecodableEntryError extends HoldfastError {
  readonly code = 'HOLDFAST_UNDECODABLE_ENTRY'
  readonly reason = 'invalid'
  /** Cause: `unsupported` if a newer Holdfast version wrote the entry, `undecodable` if it is malformed. */
  readonly kind: 'undecodable' | 'unsupported'
  /** Index of the entry, or `undefined` if the command was decoded outside a batch. */
  readonly index: number | undefined
  readonly detail: string

  constructor(
    kind: 'undecodable' | 'unsupported',
    index: number | undefined,
    detail: string,
    options?: ErrorOptions,
  ) {
    const advice =
      kind === 'unsupported'
        ? 'Open the state machine with the Holdfast version that wrote it'
        : 'Check that the proposer uses the same codec'
    super(
      `Cannot decode ${index === undefined ? 'command' : `entry ${index}`}: ${detail}. ${advice}`,
      options,
    )
    this.kind = kind
    this.index = index
    this.detail = detail
  }
}

/** An entry or snapshot conflicts with the applied history. The store fails; rebuild it from a snapshot. */
export class DivergenceError extends HoldfastError {
  readonly code = 'HOLDFAST_DIVERGENCE'
  readonly reason = 'corrupt'
  /** Field that differs at `index`. */
  readonly kind: 'term' | 'rollingChecksum'
  readonly index: number
  readonly local: number
  readonly received: number

  constructor(conflict: {
    readonly kind: 'term' | 'rollingChecksum'
    readonly index: number
    readonly local: number
    readonly received: number
  }) {
    super(
      `Replicas diverged at index ${conflict.index}: local ${conflict.kind} is ${conflict.local}, received ${conflict.received}. ` +
        'Stop this replica and rebuild it from a snapshot of a healthy one',
    )
    this.kind = conflict.kind
    this.index = conflict.index
    this.local = conflict.local
    this.received = conflict.received
  }
}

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

/** The stored state or snapshot has another cluster ID or an incompatible format. Nothing was changed. */
export class StateIdentityMismatchError extends HoldfastError {
  readonly code = 'HOLDFAST_STATE_IDENTITY_MISMATCH'
  readonly reason = 'invalid'
  readonly stateMachine: string

  constructor(stateMachine: string, detail: string) {
    super(
      `Identity mismatch in state machine "${stateMachine}": ${detail}. Check the directory, cluster ID and options`,
    )
    this.stateMachine = stateMachine
  }
}
