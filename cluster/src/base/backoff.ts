const firstDelayMs = 250
/** An attempt that lasts this long has succeeded, so a later failure starts a new series. */
const stableMs = 30_000

/** Exponential backoff for work that can start successfully and fail again soon afterward. */
export class Backoff {
  readonly #maxDelayMs: number
  #delayMs = 0
  #retryAt = Number.NEGATIVE_INFINITY

  constructor(maxDelayMs = 10_000) {
    this.#maxDelayMs = maxDelayMs
  }

  /** Records a failure at time `now`, and returns the milliseconds to wait. */
  fail(now: number): number {
    const isNewSeries = now - this.#retryAt >= stableMs
    this.#delayMs = isNewSeries ? firstDelayMs : Math.min(2 * this.#delayMs, this.#maxDelayMs)
    this.#retryAt = now + this.#delayMs
    return this.#delayMs
  }

  isDue(now: number): boolean {
    return now >= this.#retryAt
  }
}
