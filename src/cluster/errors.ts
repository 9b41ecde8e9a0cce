/** What a cluster refuses or cannot tell, beside the errors of the storage under it. */
import { type FailureReason, HoldfastError, messageOf, reasonOf } from '../base/index.ts'

/** The proposal was not made, and never will be: propose it again. */
export class NotCommittedError extends HoldfastError {
  readonly code = 'HOLDFAST_NOT_COMMITTED'
  readonly reason = 'other'

  constructor(why: string, options?: ErrorOptions) {
    super(`Nothing was proposed: ${why}`, options)
  }
}

/**
 * The proposal may have been committed, or may still be. To find out, and to have it made if it was not, propose it again with this `id`,
 * at any member: it is applied once all the same.
 */
export class OutcomeUnknownError extends HoldfastError {
  readonly code = 'HOLDFAST_OUTCOME_UNKNOWN'
  readonly reason = 'other'
  readonly id: string

  constructor(id: string, why: string, options?: ErrorOptions) {
    super(
      `It is not known whether the proposal was committed: ${why}; propose it again with id "${id}", and it is applied once`,
      options,
    )
    this.id = id
  }
}

/** The proposal was applied, once, and what `apply` returned is not known here any more: read the state. */
export class ResultLostError extends HoldfastError {
  readonly code = 'HOLDFAST_RESULT_LOST'
  readonly reason = 'other'
  readonly id: string

  constructor(id: string) {
    super(`Proposal "${id}" was applied, and its result is not known here any more; read the state`)
    this.id = id
  }
}

/** No majority of the members has answered in time. Nothing was read: try again, here or at another member. */
export class NoMajorityError extends HoldfastError {
  readonly code = 'HOLDFAST_NO_MAJORITY'
  readonly reason = 'other'

  constructor() {
    super(
      'Cannot read: no majority of the members has answered in time; see whether they run and reach each other',
    )
  }
}

/** The state machine threw, so that this member would be another than the rest. It has stopped: mend the state machine, and open it again. */
export class MachineFailedError extends HoldfastError {
  readonly code = 'HOLDFAST_MACHINE_FAILED'
  readonly reason = 'other'
  /** Of the entry that was applied. */
  readonly index: number

  constructor(index: number, cause: unknown) {
    super(
      `The state machine has thrown at entry ${index}: ${messageOf(cause)}; mend it, and open the member again`,
      { cause },
    )
    this.index = index
  }
}

/** The member is closed, or has failed: `cause` says why. */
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

/** The directory holds the data of another member, or of another cluster. Nothing was changed: check `directory`, `id` and `cluster`. */
export class ForeignMemberError extends HoldfastError {
  readonly code = 'HOLDFAST_FOREIGN_MEMBER'
  readonly reason = 'invalid'

  constructor(wanted: string, found: string) {
    super(`Cannot open ${wanted}: its storage is that of ${found}; check directory, id and cluster`)
  }
}
