/**
 * Compares this member's state checksums with those in the reports of the voters.
 *
 * A majority does not prove which state is correct, because its members may have loaded the same faulty snapshot.
 * So a divergence only takes the member out of service until an operator decides, and never causes a repair.
 */

import { StateDivergedError } from '../context/errors.ts'
import type { MemberContext } from '../context/member-context.ts'
import { hasQuorum, votersOf } from '../context/membership.ts'
import type { StateChecksum } from '../replica/index.ts'
import type { Peers } from './peers.ts'

/** Election timeouts for which a difference may wait for the reports that decide it. */
const disputeTimeouts = 2

interface Difference {
  readonly index: number
  readonly peers: readonly number[]
}

export class DivergenceDetector {
  readonly #context: MemberContext
  readonly #peers: Peers
  #differentTicks = 0

  constructor(context: MemberContext, peers: Peers) {
    this.#context = context
    this.#peers = peers
  }

  /** Whether a recent checksum differs from a voter's, and no majority has decided between them. */
  get isDisputed(): boolean {
    return this.#differentTicks >= disputeTimeouts * this.#context.electionTicks
  }

  /** @throws {StateDivergedError} If a majority of the voters agrees on another checksum. */
  tick(): void {
    const wasDisputed = this.isDisputed
    const difference = this.#compare()
    this.#differentTicks = difference ? this.#differentTicks + 1 : 0
    if (difference && this.isDisputed && !wasDisputed)
      this.#context.emit({ kind: 'state-disputed', ...difference })
  }

  /**
   * Compares the samples from newest to oldest, until it finds one on which a majority of the voters agrees.
   * Returns the newest difference from a voter that it found before then. If the majority's checksum differs
   * from this member's, retires the store and throws.
   */
  #compare(): Difference | undefined {
    const { id, membership, replica } = this.#context
    const voters = votersOf(membership)
    const checksumsOf = (voter: number): readonly StateChecksum[] =>
      voter === id ? replica.checksums : (this.#peers.lastReport(voter)?.checksums ?? [])
    let difference: Difference | undefined
    for (const { index, checksum: own } of replica.checksums.toReversed()) {
      const voteOf = (voter: number) => checksumsOf(voter).find((sample) => sample.index === index)?.checksum
      const others = voters.filter((voter) => (voteOf(voter) ?? own) !== own)
      const winner = voters
        .map(voteOf)
        .find((vote) => vote !== undefined && hasQuorum(membership, (voter) => voteOf(voter) === vote))
      if (winner === own) break
      if (winner !== undefined) throw this.#retire(index)
      if (others.length > 0) difference ??= { index, peers: others }
    }
    return difference
  }

  /** Marks the store, because after a restart the member would serve until it has compared a new checksum. */
  #retire(index: number): Error {
    const { id, identity } = this.#context
    try {
      return identity.retire({ kind: 'diverged', index })
    } catch {
      // The mark could not be written, which the log reports itself. Rethrowing that error would make the
      // supervisor reopen the store, and so overwrite the diverged state in memory.
      return new StateDivergedError(id, index)
    }
  }
}
