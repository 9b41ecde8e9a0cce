/** Tracks the lifecycle state of a store and rejects operations that the state does not allow. */
import { ClosedError, PoisonedError } from '../../../base/index.ts'
import { NotServingError } from '../errors.ts'
import type { StateMachineState } from '../types.ts'

export class Lifecycle {
  /** Unlike a close, an abort does not make the writes in progress durable. */
  isAborted = false
  readonly #name: string
  #state: StateMachineState = 'created'
  #failure: unknown

  constructor(name: string) {
    this.#name = name
  }

  get state(): StateMachineState {
    return this.#state
  }

  transitionTo(state: 'running' | 'stopped' | 'closed'): void {
    this.#state = state
  }

  /** Poisons the store until it is reopened. Only the first cause is retained. */
  fail(cause: unknown): void {
    if (this.#state === 'closed' || this.#state === 'failed') return
    this.#state = 'failed'
    this.#failure = cause
  }

  /** Throws unless the store is running or stopped. */
  assertOpen(operation: string): void {
    this.#assertAlive(operation)
    if (this.#state === 'created') throw new NotServingError(this.#name, operation, 'not open')
  }

  /** Throws unless the store is running. */
  assertServing(operation: string): void {
    this.assertOpen(operation)
    if (this.#state === 'stopped') throw new NotServingError(this.#name, operation, 'stopped')
  }

  /** Creates the error for an operation on a failed or closed store. */
  unavailableError(operation: string): Error {
    return this.#state === 'failed'
      ? new PoisonedError(this.#name, operation, this.#failure)
      : new ClosedError('store', this.#name, { operation })
  }

  #assertAlive(operation: string): void {
    if (this.#state === 'closed' || this.#state === 'failed') throw this.unavailableError(operation)
  }
}
