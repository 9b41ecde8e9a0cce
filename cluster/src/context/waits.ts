/** Timeouts and condition waits without timers, so that a simulation controls them. */

import { InvalidArgumentError } from 'holdfast'
import { checkOptions, checkPositive, formatValue } from 'holdfast/internal'
import { MemberTimeoutError } from './errors.ts'

/** Limits of one call on a member. */
export interface CallOptions {
  /** Stops waiting, and rejects the call with the signal's reason. The call may still take effect. */
  readonly signal?: AbortSignal | undefined
  /** Time limit in milliseconds. Default: the member's `timeoutMs`. */
  readonly timeoutMs?: number | undefined
}

export function checkCallOptions(options: CallOptions): void {
  checkOptions(options, ['signal', 'timeoutMs'])
  const { signal, timeoutMs } = options
  if (timeoutMs !== undefined) checkPositive('timeoutMs', timeoutMs)
  if (signal !== undefined && typeof signal?.throwIfAborted !== 'function')
    throw new InvalidArgumentError(
      'signal',
      `Invalid signal: expected an AbortSignal, got ${formatValue(signal)}`,
    )
  signal?.throwIfAborted()
}

/** Settles like `promise`, but rejects with the signal's reason as soon as it aborts. */
function abortable<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal?.reason)
    if (signal?.aborted) abort()
    signal?.addEventListener('abort', abort)
    void promise.then(resolve, reject).finally(() => signal?.removeEventListener('abort', abort))
  })
}

/** A call in progress. */
export interface LimitedCall {
  /** Aborts when the call times out, its caller gives up, or the member stops. */
  readonly signal: AbortSignal
  /** The current step and advice, for the message of a timeout. */
  waitingFor: string
}

export class Waits {
  readonly #now: () => number
  readonly #timeoutMs: number
  readonly #checks = new Set<() => void>()
  readonly #calls = new Set<AbortController>()

  constructor(now: () => number, timeoutMs: number) {
    this.#now = now
    this.#timeoutMs = timeoutMs
  }

  /** Evaluates all conditions and deadlines. */
  poll(): void {
    for (const check of this.#checks) check()
  }

  /** Resolves with `true` once `isDone` holds, or with `false` if the optional `timeoutMs` expires first. */
  async until(
    isDone: () => boolean,
    { signal, timeoutMs = Number.POSITIVE_INFINITY }: CallOptions,
  ): Promise<boolean> {
    const deadline = this.#now() + timeoutMs
    const result = await new Promise<boolean>((resolve) => {
      const check = (): void => {
        const done = !signal?.aborted && isDone()
        if (!done && !signal?.aborted && this.#now() < deadline) return
        this.#checks.delete(check)
        resolve(done)
      }
      this.#checks.add(check)
      check()
    })
    signal?.throwIfAborted()
    return result
  }

  /** Runs `work`, but rejects as soon as the call aborts, even if `work` is stuck on a disk. */
  async limit<T>(
    waitingFor: string,
    options: CallOptions,
    work: (call: LimitedCall) => Promise<T>,
  ): Promise<T> {
    checkCallOptions(options)
    const { signal, timeoutMs = this.#timeoutMs } = options
    const controller = new AbortController()
    const call = { signal: controller.signal, waitingFor }
    const deadline = this.#now() + timeoutMs
    const abort = (): void => controller.abort(signal?.reason)
    const check = (): void => {
      if (this.#now() >= deadline) controller.abort(new MemberTimeoutError(timeoutMs, call.waitingFor))
    }
    signal?.addEventListener('abort', abort)
    this.#checks.add(check)
    this.#calls.add(controller)
    try {
      return await abortable(work(call), call.signal)
    } finally {
      signal?.removeEventListener('abort', abort)
      this.#checks.delete(check)
      this.#calls.delete(controller)
    }
  }

  abortCalls(error: unknown): void {
    for (const controller of this.#calls) controller.abort(error)
    this.poll()
  }
}
