/** A latency histogram. All logs share one, because per-log histograms would dominate the series count. */

/** Bucket upper bounds in seconds. A healthy disk stays below 10 ms; 0.5 s and 10 s are alert thresholds. */
const bounds: readonly number[] = [0.001, 0.005, 0.01, 0.025, 0.1, 0.25, 0.5, 1, 2.5, 10]

export class DurationHistogram {
  /** Non-cumulative counts: one per bound, plus an overflow bucket. */
  readonly #counts = [...bounds, Number.POSITIVE_INFINITY].map(() => 0)
  sumSeconds = 0

  observe(seconds: number): void {
    const at = bounds.findIndex((bound) => seconds <= bound)
    const bucket = at === -1 ? bounds.length : at
    this.#counts[bucket] = (this.#counts[bucket] ?? 0) + 1
    this.sumSeconds += seconds
  }

  /** Cumulative counts, each paired with its `le` label. */
  get buckets(): readonly (readonly [le: string, count: number])[] {
    let count = 0
    return this.#counts.map((inBucket, at) => {
      count += inBucket
      return [String(bounds[at] ?? '+Inf'), count]
    })
  }
}
