/** Runs the functions passed to `whileLeading`. */
import { formatValue, InvalidArgumentError } from '../base/index.ts'

/** Work for one period of leadership. `signal` aborts when it ends, and `term` is its fencing token. */
export type LeaderTask = (lead: { readonly term: number; readonly signal: AbortSignal }) => unknown

interface Registration {
  readonly work: LeaderTask
  controller?: AbortController
}

/** Implements `whileLeading` for an engine: starts and aborts tasks as leadership changes. */
export class LeaderTasks {
  readonly #registrations = new Set<Registration>()
  readonly #onError: (error: unknown) => void
  #term: number | undefined

  constructor(onError: (error: unknown) => void) {
    this.#onError = onError
  }

  /** Runs a task during each leadership. Returns a function that aborts and removes it. */
  add(work: LeaderTask): () => void {
    if (typeof work !== 'function')
      throw new InvalidArgumentError('work', `Invalid work: expected a function, got ${formatValue(work)}`)
    const registration: Registration = { work }
    this.#registrations.add(registration)
    this.#restart(registration)
    return () => {
      this.#registrations.delete(registration)
      registration.controller?.abort()
    }
  }

  /** Sets the term in which this member leads, or `undefined` if it does not. */
  setTerm(term: number | undefined): void {
    if (term === this.#term) return
    this.#term = term
    for (const registration of this.#registrations) this.#restart(registration)
  }

  #restart(registration: Registration): void {
    registration.controller?.abort()
    const term = this.#term
    if (term === undefined || !this.#registrations.has(registration)) return
    registration.controller = new AbortController()
    const { signal } = registration.controller
    // Start in a microtask, so that the work never runs inside the engine's loop.
    Promise.resolve()
      .then(() => signal.aborted || registration.work({ term, signal }))
      .catch((error) => signal.aborted || this.#onError(error))
  }
}
