/** Compares this member's state checksums with those in the reports of the voters. */
import type { StateChecksum } from '../../replica/index.ts'
import { StateDivergedError } from '../context/errors.ts'
import type { MemberContext } from '../context/member-context.ts'
import { hasQuorum, votersOf } from '../context/membership.ts'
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

  /** @param hasChecksum Whether the machine has one. Otherwise nothing could end an earlier dispute. */
  constructor(context: MemberContext, peers: Peers, hasChecksum: boolean) {
    this.#context = context
    this.#peers = peers
    if (!hasChecksum && this.isDisputed) context.identity.update({ isDisputed: false })
  }

  /**
   * Whether a checksum has differed, and no majority has confirmed this member's state since. It outlasts a restart
   * and the absence of the peer, which may have the only correct state.
   */
  get isDisputed(): boolean {
    return this.#context.identity.current.isDisputed === true
  }

  /** Whether the state must not be copied to a peer, because the copy would count as an independent witness. */
  get isInDoubt(): boolean {
    return this.isDisputed || this.#differentTicks > 0
  }

  /** @throws {StateDivergedError} If a majority of the voters agrees on another checksum. */
  tick(): void {
    const { identity, electionTicks, emit } = this.#context
    const { difference, isConfirmed } = this.#compare()
    this.#differentTicks = difference ? this.#differentTicks + 1 : 0
    if (this.isDisputed) {
      if (isConfirmed && !difference) identity.update({ isDisputed: false })
    } else if (difference && this.#differentTicks >= disputeTimeouts * electionTicks) {
      identity.update({ isDisputed: true })
      emit({ kind: 'state-disputed', ...difference })
    }
  }

  /** Looks back to the last index with a majority, and returns the newest difference after it. */
  #compare(): { readonly difference: Difference | undefined; readonly isConfirmed: boolean } {
    const { id, identity, membership, replica } = this.#context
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
      if (winner === own) return { difference, isConfirmed: true }
      if (winner !== undefined) {
        // Otherwise, the member would serve the same state after a restart.
        identity.update({ hasDiverged: true, isDisputed: false })
        throw new StateDivergedError(id, index)
      }
      if (others.length > 0) difference ??= { index, peers: others }
    }
    return { difference, isConfirmed: false }
  }
}
