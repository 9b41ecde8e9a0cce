/**
 * Decides whether this member may vote when peers (witnesses) report that it was removed, or that its store is stale.
 *
 * One witness cannot be trusted, because it may run on a wrong volume. It cannot be ignored either, because
 * it may be the only member that has seen what this store lacks. From here, the two cases look the same:
 *
 *     witness                                   "its store is stale"          "it was removed"
 *     fails the identity check, or was removed  ignored                       ignored
 *     is not in the membership                  suspended while it reports    the witness is rejected
 *     is in a minority of the members           suspended durably             the witness is rejected
 *     a majority, or any against a sole voter   retired                       retired
 *
 * A suspended member admits no peer, so it neither votes nor acknowledges. A durable suspension ends when the
 * witness returns on another volume that has no such evidence. A sole voter needs no peer in order to commit,
 * so only retirement stops it.
 */
import type { Retirement, Suspension } from '../context/identity.ts'
import type { PeerContext } from '../context/member-context.ts'
import { hasSoleVoter, isVoter, votersOf } from '../context/membership.ts'
import type { PeerReport } from '../context/peer-report.ts'
import { findFork, findRollback } from './peer-records.ts'

export class Eligibility {
  readonly #context: PeerContext
  /** The peers whose latest report in this run calls this member stale or removed, and its tick. */
  readonly #witnesses = new Map<number, { readonly kind: Retirement['kind']; readonly at: number }>()

  constructor(context: PeerContext) {
    this.#context = context
  }

  get isSuspended(): boolean {
    const { ticks, electionTicks } = this.#context
    const isRecent = [...this.#witnesses.values()].some(
      ({ kind, at }) => kind === 'stale' && at >= ticks - 2 * electionTicks,
    )
    return isRecent || this.#suspensions.length > 0
  }

  /** Whether any peer has called this member stale or removed in this run, and has not withdrawn it. */
  get isContested(): boolean {
    return this.#witnesses.size > 0
  }

  /** The reasons for the suspension, by witness. They remain while the witness is down. */
  get reasons(): Map<number, string> {
    return new Map(this.#suspensions.map(({ id, evidence }) => [id, formatSuspicion(evidence)]))
  }

  callsStoreStale(peer: number): boolean {
    return this.#witnesses.get(peer)?.kind === 'stale'
  }

  get #suspensions(): readonly Suspension[] {
    return this.#context.identity.current.suspensions ?? []
  }

  /**
   * Acts on the report of a peer of this cluster that has passed the identity check. Returns the reason for
   * rejecting that peer, if any.
   *
   * @throws {MemberRemovedError} If enough peers report that this member was removed.
   * @throws {StaleStoreError} If enough peers have evidence that this member's store has lost data.
   */
  checkReport(from: number, report: PeerReport): string | undefined {
    const { identity, membership } = this.#context
    // This member keeps no record of a removed peer, so it cannot check that witness.
    if (membership.removed.includes(from)) return undefined
    const evidence = findRollback(identity.run, report.record)
    if (membership.members.has(from)) this.#updateSuspension(from, report, evidence)
    return this.countWitness(from, report.standing === 'removed', evidence)
  }

  /** Like {@link checkReport}, for a store that has no cluster yet, and therefore no vote to suspend. */
  countWitness(from: number, isRemoved: boolean, evidence: string | undefined): string | undefined {
    this.#witnesses.delete(from)
    if (isRemoved) {
      this.#addWitness(from, { kind: 'removed' })
      return 'it reports that this member was removed, but no majority confirms that. If it is true, stop this member. Otherwise check the volume of that peer'
    }
    if (evidence === undefined) return undefined
    this.#addWitness(from, { kind: 'stale', witness: from, evidence })
    return formatSuspicion(evidence)
  }

  #addWitness(from: number, retirement: Retirement): void {
    const { id, identity, membership, ticks, health } = this.#context
    this.#witnesses.set(from, { kind: retirement.kind, at: ticks })
    // A new store knows only the founders, whom the cluster may have replaced.
    const isNew = identity.current.clusterId === undefined
    const witnesses = [...this.#witnesses].filter(
      ([witness, { kind }]) => kind === retirement.kind && (isNew || isVoter(membership, witness)),
    )
    const isRemoval = retirement.kind === 'removed'
    // A removal is announced once it is durable on a quorum of the voters that remain.
    const voters = votersOf(membership).filter((voter) => !(isRemoval && voter === id))
    // A member that is being repaired commits nothing, and may know only an outdated membership.
    const isSoleVoter = hasSoleVoter(membership) && isVoter(membership, id) && !health().isRepairing
    const isInOwnLog = isRemoval && membership.removed.includes(id)
    if (witnesses.length > voters.length / 2 || isSoleVoter || isInOwnLog) throw identity.retire(retirement)
  }

  #updateSuspension(from: number, report: PeerReport, evidence: string | undefined): void {
    const known = this.#suspensions.find(({ id }) => id === from)
    // Change an existing suspension only if the witness now runs on a different volume. If the same volume no
    // longer reports the evidence, it may merely have lost its record in a crash.
    if (known ? findFork(report, known) === undefined : evidence === undefined) return
    const {
      storageId,
      starts,
      runIds: [runId = 0],
    } = report
    const suspensions = this.#suspensions.filter((suspension) => suspension !== known)
    if (evidence !== undefined) suspensions.push({ id: from, storageId, starts, runId, evidence })
    this.#context.identity.update({ suspensions })
  }
}

function formatSuspicion(evidence: string): string {
  return (
    `it reports that this member's store is stale (${evidence}), so this member does not vote. ` +
    'Mount the current volume on whichever of the two lacks it. If this store is current and the peer cannot return, see `holdfast-cluster reinstate`'
  )
}
