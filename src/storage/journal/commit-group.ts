/** The commits that share one flush (group commit). */
export class CommitGroup {
  /** Callbacks to run once the group is durable. */
  readonly onDurable: (() => void)[] = []
  isDurable = false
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
    this.isDurable = true
    this.#resolve?.()
    if (this.onDurable.length > 0) for (const callback of this.onDurable.splice(0)) callback()
  }

  fail(cause: unknown): void {
    this.#reject?.(cause)
  }
}

/** The commits of one log that are not durable yet. They are in two groups at most: one waits while one is written. */
export class PendingCommits {
  #older: CommitGroup | undefined
  #olderIndex = 0
  #newer: CommitGroup | undefined
  #newerIndex = 0

  /** The lowest index that a crash could remove or change, or `Infinity` if all commits are durable. */
  get lowestIndex(): number {
    if (this.#newer === undefined || this.#newer.isDurable) return Number.POSITIVE_INFINITY
    return this.#older?.isDurable === false ? Math.min(this.#olderIndex, this.#newerIndex) : this.#newerIndex
  }

  /** Notes a commit of `group` that changes the indexes from `index` on. */
  add(group: CommitGroup, index: number): void {
    if (group === this.#newer) {
      this.#newerIndex = Math.min(this.#newerIndex, index)
      return
    }
    // Only two groups are tracked, so the earlier commits are merged under the later of their groups. Groups
    // become durable in order, so a commit can only count as pending for too long, which is safe.
    this.#olderIndex = this.lowestIndex
    this.#older = this.#newer
    this.#newerIndex = index
    this.#newer = group
  }
}
