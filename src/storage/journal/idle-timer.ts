import type { Clock } from '../../base/files/index.ts'

const intervalMs = 2000
const longIdleIntervals = 15

/** Measures how long a journal has had no commit, without reading the clock for each one. */
export class IdleTimer {
  readonly #clock: Clock
  readonly #onCheck: () => void
  /** The number of checks since the last record was added. */
  #checks = 0
  #cancel: (() => void) | undefined

  /** @param onCheck Called at the end of an interval. It schedules the next check, if it needs one. */
  constructor(clock: Clock, onCheck: () => void) {
    this.#clock = clock
    this.#onCheck = onCheck
  }

  /**
   * Whether a whole interval has passed without a commit. This takes two checks, because the first check only
   * ends the interval in which the last commit was made.
   */
  get isIdle(): boolean {
    return this.#checks > 1
  }

  get isLongIdle(): boolean {
    return this.#checks > longIdleIntervals
  }

  reset(): void {
    this.#checks = 0
    this.schedule()
  }

  schedule(): void {
    this.#cancel ??= this.#clock.setTimer(intervalMs, () => {
      this.#cancel = undefined
      this.#checks += 1
      this.#onCheck()
    })
  }

  stop(): void {
    this.#cancel?.()
  }
}
