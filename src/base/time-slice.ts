/** Cooperative time slicing, so that long computations do not block the event loop. */
import { nextTurn } from './next-turn.ts'

/** The time to run before yielding. */
const sliceMs = 1

/**
 * Tracks the time since the last yield. Call `if (slice.isOver) await slice.next()` between units of work.
 */
export class TimeSlice {
  static #suspensions = 0
  #startedAt = performance.now()

  /** Disables yielding until the returned function is called, so that a simulation is deterministic. */
  static suspend(): () => void {
    TimeSlice.#suspensions += 1
    return () => {
      TimeSlice.#suspensions -= 1
    }
  }

  get isOver(): boolean {
    return TimeSlice.#suspensions === 0 && performance.now() - this.#startedAt >= sliceMs
  }

  /** Yields to the event loop, then starts a new slice. */
  async next(): Promise<void> {
    await nextTurn()
    this.#startedAt = performance.now()
  }
}
