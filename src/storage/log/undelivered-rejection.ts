/**
 * Keeps writes from building on a rejected write of which the caller does not know yet.
 *
 * An asynchronous write is accepted or rejected before it returns, but its caller learns which only when it awaits
 * the promise. Until then it may start more writes, and their entries would take the place of the rejected ones:
 *
 * ```text
 *   const a = log.write(append A)     rejected, because the disk is full
 *   const b = log.write(append B)     smaller, so it would fit, at the index of A
 *   await Promise.all([a, b])         the rejection is delivered
 * ```
 */
import { reasonOf, WriteFailedError, whenAwaited } from '../../base/index.ts'

interface Rejection {
  readonly error: unknown
}

export class UndeliveredRejection {
  // Only the first of each kind is held. The writes that it has stopped must not stop a retry in turn.
  #ofAnyWrite: Rejection | undefined
  #ofEntries: Rejection | undefined

  /** Whether entries are refused. */
  get stopsEntries(): boolean {
    return this.#ofEntries !== undefined
  }

  /** The error for which entries are refused. */
  get errorOfEntries(): unknown {
    return this.#ofEntries?.error
  }

  /**
   * Returns the promise of a write that has failed with `error`, and holds that error until it is delivered.
   * @param movesEnd Whether the write may have been meant to change the index of the next entry.
   */
  reject(error: unknown, movesEnd: boolean): Promise<never> {
    const [promise, rejection] = [Promise.reject(error), { error }]
    this.#ofAnyWrite ??= rejection
    if (movesEnd) this.#ofEntries ??= rejection
    if (this.#ofAnyWrite === rejection || this.#ofEntries === rejection)
      void whenAwaited(promise).then(() => {
        if (this.#ofAnyWrite === rejection) this.#ofAnyWrite = undefined
        if (this.#ofEntries === rejection) this.#ofEntries = undefined
      })
    return promise
  }

  /** @throws {WriteFailedError} If entries would take the place of rejected ones. */
  checkEntries(log: string, operation: string): void {
    if (this.#ofEntries !== undefined) throw refusal(log, operation, this.#ofEntries)
  }

  /** @throws {WriteFailedError} If a call that only waits for the earlier writes would vouch for a rejected one. */
  checkBarrier(log: string, operation: string): void {
    const rejection = this.#ofAnyWrite ?? this.#ofEntries
    if (rejection !== undefined) throw refusal(log, operation, rejection)
  }
}

function refusal(log: string, operation: string, { error }: Rejection): WriteFailedError {
  const cause = new Error('it follows a rejected write that nobody has awaited yet', { cause: error })
  const remedy = '. Repeat that write first. Its own error says why it was rejected'
  return new WriteFailedError({ log, operation, cause, reason: reasonOf(error), inDoubt: false, remedy })
}
