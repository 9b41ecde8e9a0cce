/** Runs checks at once for as long as they do not seem to disturb each other. */

/** Returns how the checker failed, if it did. */
type Check<Failure> = () => Promise<Failure | undefined>

/** Each confirmation stalls all cores, so later failures are trusted. */
const maxConfirmations = 8

/** A checker may use a shared lock or port only during recovery, which its run on a clean state does not show. */
export class CheckScheduler {
  #hasInterference = false
  #confirmations = 0
  /** The checks that may overlap, and whether each has. */
  readonly #running = new Map<Promise<unknown>, { hasOverlapped: boolean }>()
  /** Settles when the last check that must run alone has ended. */
  #exclusive: Promise<unknown> = Promise.resolve()

  /** Whether a failure did not repeat when its check ran alone. All checks since then have run alone. */
  get hasInterference(): boolean {
    return this.#hasInterference
  }

  /** Runs a check. If it fails beside another, it is repeated alone. */
  async run<Failure>(check: Check<Failure>): Promise<Failure | undefined> {
    for (let awaited: unknown; awaited !== this.#exclusive;) {
      awaited = this.#exclusive
      await awaited
    }
    if (this.#hasInterference) return await this.#runAlone(check)
    const state = { hasOverlapped: this.#running.size > 0 }
    for (const other of this.#running.values()) other.hasOverlapped = true
    const result = check()
    this.#running.set(result, state)
    const failure = await result.finally(() => this.#running.delete(result))
    const isTrusted = !this.#hasInterference && this.#confirmations >= maxConfirmations
    if (failure === undefined || !state.hasOverlapped || isTrusted) return failure
    return await this.#runAlone(async () => {
      const repeated = await check()
      if (repeated === undefined) this.#hasInterference = true
      else this.#confirmations += 1
      return repeated
    })
  }

  #runAlone<Failure>(check: Check<Failure>): Promise<Failure | undefined> {
    const result = Promise.allSettled([this.#exclusive, ...this.#running.keys()]).then(check)
    this.#exclusive = Promise.allSettled([result])
    return result
  }
}
