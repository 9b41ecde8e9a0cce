import { randomFill } from 'node:crypto'
import { RecentMaximum } from './recent-maximum.ts'

const intervalMs = 100

/**
 * Measures queueing in libuv's thread pool with a job that does no I/O, to distinguish it from a slow disk.
 */
class ThreadPoolProbe {
  readonly #longest = new RecentMaximum()
  #submittedAtMs: number | undefined
  #timer: NodeJS.Timeout | undefined

  /** Idempotent. */
  start(): void {
    this.#timer ??= setInterval(() => this.#submit(), intervalMs).unref()
  }

  get longestWaitSeconds(): number {
    return Math.max(this.#longest.seconds, this.#currentWaitSeconds)
  }

  get #currentWaitSeconds(): number {
    return this.#submittedAtMs === undefined ? 0 : (performance.now() - this.#submittedAtMs) / 1000
  }

  #submit(): void {
    if (this.#submittedAtMs !== undefined) return
    this.#submittedAtMs = performance.now()
    randomFill(new Uint8Array(1), () => {
      this.#longest.observe(this.#currentWaitSeconds)
      this.#submittedAtMs = undefined
    })
  }
}

export const threadPoolProbe: ThreadPoolProbe = new ThreadPoolProbe()
