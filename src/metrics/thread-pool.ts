import { randomFill } from 'node:crypto'
import { LongestTime } from './longest-time.ts'

const intervalMs = 100

/**
 * Measures queueing in libuv's thread pool with a job that does no I/O, to distinguish it from a slow disk.
 */
class ThreadPoolProbe {
  readonly #longest = new LongestTime()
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
      this.#longest.note(this.#currentWaitSeconds)
      this.#submittedAtMs = undefined
    })
  }
}

export const threadPoolProbe: ThreadPoolProbe = new ThreadPoolProbe()
