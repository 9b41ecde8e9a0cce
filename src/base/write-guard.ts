/**
 * Prevents reentrant writes, which would depend on state that the outer write is about to change, or be
 * rolled back with it.
 */
import { InvalidArgumentError } from './errors.ts'

/** Wording for the error message. `location` is a phrase such as `on log "a"`. */
interface WriteGuardLabels {
  readonly location: string
  readonly activity: 'writes' | 'transactions'
}

/** Rejects calls made during a write, for example from a failpoint callback. */
export class WriteGuard {
  readonly #labels: WriteGuardLabels
  #isInside = false

  constructor(labels: WriteGuardLabels) {
    this.#labels = labels
  }

  get isInside(): boolean {
    return this.#isInside
  }

  /**
   * Marks the start of a write.
   *
   * @throws {InvalidArgumentError} If a write is already in progress.
   */
  enter(operation: string): void {
    this.assertOutside(operation)
    this.#isInside = true
  }

  /** Marks the end of a write, whether it succeeded or failed. */
  leave(): void {
    this.#isInside = false
  }

  /** @throws {InvalidArgumentError} If a write is in progress. */
  assertOutside(operation: string): void {
    if (!this.#isInside) return
    const { location, activity } = this.#labels
    throw new InvalidArgumentError(
      'operation',
      `Cannot ${operation} ${location} from inside one of its ${activity}. Wait until the outer call returns`,
    )
  }
}
