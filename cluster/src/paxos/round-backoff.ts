/**
 * Lengthens the heartbeat rounds while elections fail or repeat, by withholding ticks from the engine.
 * OmniPaxos ignores late heartbeat replies, so members whose round-trip time is close to the length of a
 * round would otherwise never keep a leader. The backoff is kept across engine restarts, because a member on
 * such a slow link often has to stop its engine to copy the log.
 */

/**
 * The round grows by its initial length for each `backoffTimeouts` election timeouts of trouble. Trouble is
 * time during which the member reaches a quorum but has no leader, plus a penalty for each new term.
 */
const backoffTimeouts = 2
const maxBackoffs = 5
/** The ticks of trouble that one quiet tick makes up for. */
const recoveryPerTick = 0.1

export class RoundBackoff {
  readonly #electionTicks: number
  #troubleTicks = 0
  #skippedTicks = 0
  #term: number

  constructor(electionTicks: number, term: number) {
    this.#electionTicks = electionTicks
    this.#term = term
  }

  /**
   * Returns whether the engine gets this tick. A new term counts as one election timeout of trouble.
   *
   * @param isElectionDue Whether the member reaches a quorum, but has no leader.
   */
  tick(term: number, isElectionDue: boolean): boolean {
    const backoffTicks = backoffTimeouts * this.#electionTicks
    const change = term === this.#term ? (isElectionDue ? 1 : -recoveryPerTick) : this.#electionTicks
    this.#term = term
    this.#troubleTicks = Math.min(Math.max(this.#troubleTicks + change, 0), maxBackoffs * backoffTicks)
    if (++this.#skippedTicks <= this.#troubleTicks / backoffTicks) return false
    this.#skippedTicks = 0
    return true
  }
}
