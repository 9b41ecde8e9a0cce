/** Compares this member's state checksums with those in the reports of the voters. */
import type { StateChecksum } from '../replica/index.ts'
import { StateDivergedError } from './errors.ts'
import type { MemberContext } from './member-context.ts'
import { hasQuorum, votersOf } from './membership.ts'
import type { Peers } from './peers.ts'

/** Election timeouts for which a difference may wait for the reports that decide it. */
const disputeTimeouts = 2

export class DivergenceDetector {
  readonly #context: MemberContext
  readonly #peers: Peers
  #disputedTicks = 0

  constructor(context: MemberContext, peers: Peers) {
    this.#context = context
    this.#peers = peers
  }

  /** Whether the checksums differ and none has a majority. This member's state may then be the wrong one. */
  get isDisputed(): boolean {
    return this.#disputedTicks >= disputeTimeouts * this.#context.electionTicks
  }

  /** @throws {StateDivergedError} If a majority of the voters agrees on another checksum. */
  tick(): void {
    const dispute = this.#compare()
    const wasDisputed = this.isDisputed
    this.#disputedTicks = dispute ? this.#disputedTicks + 1 : 0
    if (dispute && this.isDisputed && !wasDisputed) this.#context.emit({ kind: 'state-disputed', ...dispute })
  }

  /** Looks back to the last index with a majority, and returns the newest difference after it. */
  #compare(): { readonly index: number; readonly peers: readonly number[] } | undefined {
    const { id, identity, membership, replica } = this.#context
    const voters = votersOf(membership)
    const checksumsOf = (voter: number): readonly StateChecksum[] =>
      voter === id ? replica.checksums : (this.#peers.lastReport(voter)?.checksums ?? [])
    let dispute: { index: number; peers: number[] } | undefined
    for (const { index, checksum: own } of replica.checksums.toReversed()) {
      const voteOf = (voter: number) => checksumsOf(voter).find((sample) => sample.index === index)?.checksum
      const others = voters.filter((voter) => (voteOf(voter) ?? own) !== own)
      const winner = voters
        .map(voteOf)
        .find((vote) => vote !== undefined && hasQuorum(membership, (voter) => voteOf(voter) === vote))
      if (winner === own) break
      if (winner !== undefined) {
        // Otherwise, the member would serve the same state after a restart.
        identity.update({ hasDiverged: true })
        throw new StateDivergedError(id, index)
      }
      if (others.length > 0) dispute ??= { index, peers: others }
    }
    return dispute
  }
}
