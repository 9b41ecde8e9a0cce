/** Errors of proposals, reads and state machines. */
import { CorruptionError, type FailureReason, HoldfastError, WriteFailedError } from 'holdfast'
import { causesOf, findStorageFailure, messageOf, reasonOf } from 'holdfast/internal'

/** This attempt was not committed and never will be. It is safe to retry. */
export class NotCommittedError extends HoldfastError {
  readonly code = 'HOLDFAST_NOT_COMMITTED'
  readonly reason = 'other'

  constructor(detail: string, options?: ErrorOptions) {
    super(`The proposal was not committed: ${detail}. It is safe to retry`, options)
  }
}

/** The proposal may have been committed, or may still be. A retry is safe if it had an idempotency key. */
export class OutcomeUnknownError extends HoldfastError {
  readonly code = 'HOLDFAST_OUTCOME_UNKNOWN'
  readonly reason = 'other'

  constructor(detail: string, options?: ErrorOptions) {
    super(
      `The outcome of the proposal is unknown: ${detail}. ` +
        'Retry only if it had an idempotencyKey or the command is idempotent',
      options,
    )
  }
}

/**
 * The command was applied exactly once, but this replica does not have its result, which may have been a
 * refusal. Do not retry.
 */
export class ResultLostError extends HoldfastError {
  readonly code = 'HOLDFAST_RESULT_LOST'
  readonly reason = 'other'

  constructor() {
    super('The command was applied, but its result is not available on this replica. Read the state instead')
  }
}

/** A linearizable read could not be confirmed in time. It is safe to retry on any member. */
export class NoQuorumError extends HoldfastError {
  readonly code = 'HOLDFAST_NO_QUORUM'
  readonly reason = 'other'

  constructor(options?: ErrorOptions) {
    super(
      'Cannot read: no quorum responded in time. Check that the members are running and connected',
      options,
    )
  }
}

/** The state machine threw. The replica has stopped, because its state may differ from its peers'. */
export class MachineFailedError extends HoldfastError {
  readonly code = 'HOLDFAST_MACHINE_FAILED'
  readonly reason: FailureReason
  /** Index of the failing entry, of the end of the failing batch, or of the snapshot. */
  readonly index: number

  constructor(index: number, cause: unknown) {
    super(
      `State machine threw at index ${index}: ${messageOf(cause)}. Fix the cause and restart the member`,
      { cause },
    )
    this.index = index
    this.reason = reasonOf(cause)
  }
}

/** The state machine threw while it was saved. Its state is unaffected, so the replica keeps running. */
export class MachineSnapshotError extends HoldfastError {
  readonly code = 'HOLDFAST_MACHINE_SNAPSHOT'
  readonly reason = 'other'
  /** Index of the snapshot. */
  readonly index: number

  constructor(index: number, cause: unknown) {
    super(
      `Cannot take a snapshot, because the state machine threw at index ${index}: ${messageOf(cause)}. ` +
        'The log grows until a snapshot succeeds. Fix the code, or the data that it cannot save',
      { cause },
    )
    this.index = index
  }
}

/** The machine's code does not implement the version in force. Nothing was applied under that version. */
export class MachineVersionError extends HoldfastError {
  readonly code = 'HOLDFAST_MACHINE_VERSION'
  readonly reason = 'invalid'
  /** The version in force. */
  readonly version: number

  constructor(at: { index: number; version: number }, supported: { minVersion: number; version: number }) {
    super(
      `Machine version ${at.version} is in force at index ${at.index}, but this code implements versions ` +
        `${supported.minVersion} to ${supported.version}. Run a release that implements version ${at.version}`,
    )
    this.version = at.version
  }
}

/** Attributes `error` to the state machine, unless that was done already. */
export function toMachineFailure(index: number, error: unknown): MachineFailedError {
  return error instanceof MachineFailedError ? error : new MachineFailedError(index, error)
}

/** Returns the cause of a machine's error that rules out further use of its state, even if the call only read it. */
export function findFatalCause(error: unknown): Error | undefined {
  return findStorageFailure(error) ?? causesOf(error).find((cause) => cause instanceof CorruptionError)
}

/** Returns whether a write failed without any effect, so that it can be retried. */
export function isRecoverable(error: unknown): boolean {
  return error instanceof WriteFailedError && !error.inDoubt
}
