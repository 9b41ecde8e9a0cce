/**
 * Keeps entries from following a rejected write of which the caller does not know yet.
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
import { messageOf, reasonOf, WriteFailedError, whenAwaited } from '../../base/index.ts'

export class UndeliveredRejection {
  #failure: { readonly error: unknown } | undefined

  get isHeld(): boolean {
    return this.#failure !== undefined
  }

  /** Returns the promise of a write that has failed with `error`, and holds that error until it is delivered. */
  reject(error: unknown): Promise<never> {
    const rejection = Promise.reject(error)
    // Only the first one counts. The writes that it has stopped must not stop a retry in turn.
    if (this.#failure !== undefined) return rejection
    this.#failure = { error }
    void whenAwaited(rejection).then(() => {
      this.#failure = undefined
    })
    return rejection
  }

  /** @throws {WriteFailedError} With the `reason` of the held error, if there is one. */
  assertNone(log: string, operation: string): void {
    if (this.#failure === undefined) return
    const { error } = this.#failure
    const cause = new Error(
      `its entries follow a rejected write that nobody has awaited yet. Repeat that write first. Its error was "${messageOf(error)}"`,
      { cause: error },
    )
    throw new WriteFailedError({ log, operation, cause, reason: reasonOf(error), inDoubt: false })
  }
}
