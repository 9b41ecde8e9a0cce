import type { Clock, OwnerLock } from '../../base/files/index.ts'
import type { BackgroundReporter } from '../../base/index.ts'

const delayMs = 500

/**
 * Records the journal's durable end in the lock file, in the background.
 *
 * Each record proves that earlier ones were durable, but nothing in the journal vouches for the last flush.
 * Without a second copy of the end, recovery would mistake corruption there for a torn write.
 *
 * @see Alagappan et al. 2018, Protocol-Aware Recovery for Consensus-Based Storage, section 3.3
 */
export class DurableEndRecorder {
  readonly #lock: OwnerLock
  readonly #clock: Clock
  readonly #report: BackgroundReporter
  #sequence = 0
  #offset = 0
  #isOutdated = false
  #isStopped = false
  /** Set from scheduling until the flush completes, so that only one flush is ever in flight. */
  #cancelTimer: (() => void) | undefined

  constructor(lock: OwnerLock, clock: Clock, report: BackgroundReporter) {
    this.#lock = lock
    this.#clock = clock
    this.#report = report
  }

  /** Later commits do not postpone the timer, so a steady trickle of them is covered too. */
  advance(sequence: number, offset: number): void {
    this.#sequence = sequence
    this.#offset = offset
    this.#isOutdated = true
    this.#schedule()
  }

  stop(): void {
    this.#cancelTimer?.()
    this.#isStopped = true
  }

  #schedule(): void {
    this.#cancelTimer ??= this.#clock.setTimer(delayMs, () => void this.#record())
  }

  async #record(): Promise<void> {
    this.#isOutdated = false
    try {
      await this.#lock.recordDurableEnd([this.#sequence, this.#offset])
    } catch (error) {
      this.#isOutdated = true
      if (!this.#isStopped) this.#report('record_durable_end', error)
    }
    this.#cancelTimer = undefined
    if (this.#isOutdated && !this.#isStopped) this.#schedule()
  }
}
