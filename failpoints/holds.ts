/** The longest delay of a Node.js timer. */
const MAX_TIMER_MS = 2 ** 31 - 1

/** The operations that `pause` and `delay` are holding at one site. */
export class Holds {
  readonly #releases = new Set<() => void>()
  readonly #waiters = new Set<() => void>()

  get count(): number {
    return this.#releases.size
  }

  /** Resolves after `durationMs` if given, on {@link releaseAll}, or when `signal` aborts. */
  add(durationMs: number | undefined, signal: AbortSignal | undefined): Promise<undefined> {
    return new Promise((resolve) => {
      const release = (): void => {
        clearInterval(timer)
        signal?.removeEventListener('abort', release)
        this.#releases.delete(release)
        resolve(undefined)
      }
      // A pause has a timer too, so that it keeps the process alive as pending I/O would.
      const timer = setInterval(() => durationMs !== undefined && release(), durationMs ?? MAX_TIMER_MS)
      signal?.addEventListener('abort', release)
      this.#releases.add(release)
      for (const wake of [...this.#waiters]) wake()
    })
  }

  /** Returns the number of released operations. */
  releaseAll(): number {
    const { count } = this
    for (const release of [...this.#releases]) release()
    return count
  }

  /** Resolves as soon as an operation is held. Rejects with the reason of `signal` if that aborts first. */
  whenHeld(signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted()
      if (this.count > 0) return resolve()
      const wake = (): void => {
        this.#waiters.delete(wake)
        signal?.removeEventListener('abort', wake)
        if (signal?.aborted) reject(signal.reason)
        else resolve()
      }
      this.#waiters.add(wake)
      signal?.addEventListener('abort', wake)
    })
  }
}
