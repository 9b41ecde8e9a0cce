/** The commits that share one flush (group commit). */
export class CommitGroup {
  /** Callbacks to run once the group is durable. */
  readonly onDurable: (() => void)[] = []
  /** See `Journal.trackIndex`. */
  lowestPendingIndex: number = Number.POSITIVE_INFINITY
  /** The time of the first call to {@link wait}, until the group is durable. */
  awaitedSinceMs: number | undefined
  #written: Promise<void> | undefined
  #resolve: (() => void) | undefined
  #reject: ((cause: unknown) => void) | undefined

  /** Creates the promise lazily, so that a failure without waiters is not an unhandled rejection. */
  wait(nowMs: number): Promise<void> {
    this.awaitedSinceMs ??= nowMs
    this.#written ??= new Promise((resolve, reject) => {
      this.#resolve = resolve
      this.#reject = reject
    })
    return this.#written
  }

  /** Idempotent. */
  succeed(): void {
    this.awaitedSinceMs = undefined
    this.lowestPendingIndex = Number.POSITIVE_INFINITY
    this.#resolve?.()
    if (this.onDurable.length > 0) for (const callback of this.onDurable.splice(0)) callback()
  }

  fail(cause: unknown): void {
    this.#reject?.(cause)
  }
}
