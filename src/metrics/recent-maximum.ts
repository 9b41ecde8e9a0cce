/** Tracks the longest duration observed in the last 5 to 10 minutes. */

/** The length of one period. An observation is retained for one to two periods. */
const periodMs = 5 * 60_000

export class RecentMaximum {
  #period = 0
  /** The maximums of the current and previous periods. */
  #longest: [current: number, previous: number] = [0, 0]

  observe(seconds: number): void {
    const [current, previous] = this.#recent()
    this.#longest = [Math.max(current, seconds), previous]
  }

  get seconds(): number {
    return Math.max(...this.#recent())
  }

  #recent(): [number, number] {
    const period = Math.floor(performance.now() / periodMs)
    if (period !== this.#period) this.#longest = [0, period === this.#period + 1 ? this.#longest[0] : 0]
    this.#period = period
    return this.#longest
  }
}
