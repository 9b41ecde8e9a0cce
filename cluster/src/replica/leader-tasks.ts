/** Runs the functions passed to `whileLeading`. */

import { checkFunction } from 'holdfast/internal'
import { Backoff } from '../base/index.ts'

/**
 * Work for one period of leadership. `signal` aborts when it ends, and `term` is its fencing token. A task
 * that throws before its signal aborts is called again after 250 ms, doubling to 10 seconds while it keeps
 * failing. A task that returns is finished for that period.
 */
export type LeaderTask = (lead: { readonly term: number; readonly signal: AbortSignal }) => unknown

interface LeaderTasksDeps {
  /** Returns monotonic time in milliseconds. */
  readonly now: () => number
  /** The member's time limit for a call. */
  readonly timeoutMs: number
  /** `retryMs` is `undefined` if the task had been aborted, and so is not called again. */
  readonly onError: (error: unknown, retryMs: number | undefined) => void
}

interface Registration {
  readonly work: LeaderTask
  readonly backoff: Backoff
  /** Set once the task has started in the current term, unless it has thrown since. */
  controller: AbortController | undefined
  /** The last term in which the task returned without having been aborted. */
  finishedTerm?: number
}

/** A call of a task that has not returned yet. */
interface Call {
  readonly registration: Registration
  /** When to stop waiting for it. Set when it is aborted. */
  deadline: number | undefined
}

/** Implements `whileLeading` for an engine: starts and aborts tasks as leadership changes. */
export class LeaderTasks {
  readonly #deps: LeaderTasksDeps
  readonly #registrations = new Set<Registration>()
  readonly #calls = new Set<Call>()
  readonly #waiters: (() => void)[] = []
  #term: number | undefined

  constructor(deps: LeaderTasksDeps) {
    this.#deps = deps
  }

  /** Whether no task is running, apart from aborted ones that have exceeded their time to return. */
  get isIdle(): boolean {
    return this.#calls.size === 0
  }

  /** Runs a task during each leadership. Returns a function that aborts and removes it. */
  add(work: LeaderTask): () => void {
    checkFunction('work', work)
    const registration: Registration = { work, backoff: new Backoff(), controller: undefined }
    this.#registrations.add(registration)
    this.tick()
    return () => {
      this.#registrations.delete(registration)
      this.#abort(registration)
    }
  }

  /** Sets the term in which this member leads, or `undefined` if it does not. */
  setTerm(term: number | undefined): void {
    if (term === this.#term) return
    this.#term = term
    for (const registration of this.#registrations) this.#abort(registration)
    this.tick()
  }

  /** Resolves when {@link isIdle} holds. */
  idle(): Promise<void> {
    return this.isIdle ? Promise.resolve() : new Promise((resolve) => this.#waiters.push(resolve))
  }

  /** Drives the retries and the time limit of aborted tasks. */
  tick(): void {
    const now = this.#deps.now()
    for (const call of this.#calls)
      if (call.deadline !== undefined && now >= call.deadline) this.#calls.delete(call)
    if (this.isIdle) for (const resolve of this.#waiters.splice(0)) resolve()
    const term = this.#term
    if (term === undefined) return
    for (const registration of this.#registrations) {
      const { controller, finishedTerm, backoff } = registration
      if (controller || finishedTerm === term || !backoff.isDue(now)) continue
      // Wait for the previous call, so that a task does not overlap with itself.
      if (![...this.#calls].some((call) => call.registration === registration))
        void this.#call(registration, term)
    }
  }

  async #call(registration: Registration, term: number): Promise<void> {
    const call: Call = { registration, deadline: undefined }
    registration.controller = new AbortController()
    const { signal } = registration.controller
    this.#calls.add(call)
    try {
      // Start in a microtask, so that the work never runs inside the engine's loop.
      await Promise.resolve()
      if (!signal.aborted) await registration.work({ term, signal })
      if (!signal.aborted) registration.finishedTerm = term
    } catch (error) {
      if (signal.aborted) {
        if (!isAbortError(error)) this.#deps.onError(error, undefined)
        return
      }
      const retryMs = registration.backoff.fail(this.#deps.now())
      // End whatever the failed call has left running.
      this.#abort(registration)
      this.#deps.onError(error, retryMs)
    } finally {
      this.#calls.delete(call)
      this.tick()
    }
  }

  #abort(registration: Registration): void {
    const { controller } = registration
    const { now, timeoutMs } = this.#deps
    registration.controller = undefined
    // Allow half of the time limit, so that a handover that had to wait can still finish within it.
    for (const call of this.#calls)
      if (call.registration === registration) call.deadline ??= now() + timeoutMs / 2
    controller?.abort()
  }
}

/** Recognizes the signal's reason, and the errors with which Node's own functions report it. */
function isAbortError(error: unknown): boolean {
  return (error as Partial<Error> | null | undefined)?.name === 'AbortError'
}
