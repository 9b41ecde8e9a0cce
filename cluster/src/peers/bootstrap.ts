/**
 * Obtains the cluster id for a new store, which takes no part in consensus until then.
 *
 * Each founder derives the id from the random storage ids of all founders and stores it as its only proposal.
 * The cluster exists once all have proposed the same id. A founder that later loses its store derives another
 * id, which the others never propose, so one intact founder prevents a second cluster. Any other member
 * adopts the id of the cluster that lists it as a learner.
 */
import { createHash } from 'node:crypto'
import type { PeerContext } from '../context/member-context.ts'
import { formatMemberList } from '../context/membership.ts'
import type { PeerReport } from '../context/peer-report.ts'
import type { AddressBook } from './address-book.ts'
import type { Eligibility } from './eligibility.ts'
import { findRollback } from './peer-records.ts'

interface BootstrapDeps {
  readonly addresses: AddressBook
  readonly eligibility: Eligibility
  readonly onChanged: () => void
}

export class Bootstrap {
  /** The list of founders, if this member is one of them. */
  readonly founders: string | undefined
  readonly #context: PeerContext
  readonly #deps: BootstrapDeps
  readonly #reports = new Map<number, PeerReport>()
  /** The cluster of the last peer that answered at an address in the `members` option. */
  #configuredClusterId: string | undefined

  constructor(context: PeerContext, deps: BootstrapDeps) {
    const founding = context.identity.current.bootstrapMembership
    this.founders = founding && formatMemberList(founding.members)
    this.#context = context
    this.#deps = deps
  }

  /**
   * Returns the reason for rejecting the sender, if any.
   *
   * @throws {StaleStoreError} If enough members of this member's cluster know its id with another store.
   * @throws {MemberRemovedError} If they have removed this id.
   */
  receive(from: number, report: PeerReport): string | undefined {
    if (report.clusterId !== undefined) return this.#meetCluster(from, report, report.clusterId)
    if (this.founders === undefined) return undefined
    if (report.founders === undefined && !this.#context.membership.members.has(from)) return undefined
    if (report.founders !== this.founders)
      return `it lists the founders [${report.founders ?? ''}], but this member lists [${this.founders}]. Correct \`members\` and delete the store that was created with the wrong list`
    this.#reports.set(from, report)
    this.advance()
    const { proposedId } = this.#context.identity.current
    if (proposedId && report.proposedId && proposedId !== report.proposedId)
      return "a founder's store was replaced during bootstrap. If no member reports a cluster id, delete the stores of all founders"
    return undefined
  }

  /** Proposes and confirms the cluster id, as far as the reports so far allow. */
  advance(): void {
    const { id, identity, membership } = this.#context
    if (this.founders === undefined || identity.current.clusterId !== undefined) return
    const others = [...membership.members.keys()]
      .filter((peer) => peer !== id)
      .map((peer) => this.#reports.get(peer))
    if (others.includes(undefined)) return
    const proposedId =
      identity.current.proposedId ??
      deriveClusterId([identity.current, ...others].map((run) => run?.storageId))
    if (others.every((report) => report?.proposedId === proposedId)) this.#join(proposedId)
    else if (identity.current.proposedId === undefined) {
      identity.update({ proposedId })
      this.#deps.onChanged()
    }
  }

  #meetCluster(from: number, report: PeerReport, clusterId: string): string | undefined {
    if (clusterId !== this.#context.identity.current.proposedId) {
      const reason = this.#checkOwnId(from, report, clusterId)
      if (reason !== undefined) return reason
      if (this.founders !== undefined)
        return 'its cluster already exists, but this member is set up to found one. To join, delete this store, omit this member from `members` and set `address`'
      if (report.standing !== 'learner' || this.#deps.eligibility.isContested) return undefined
    }
    this.#join(clusterId)
    return undefined
  }

  /**
   * Handles a peer's claim that this member's id was removed, or belongs to another store. Without a cluster
   * id, this member can judge the peer only by address: it counts the claim only if a member of the peer's
   * cluster has answered at an address in the `members` option. A sole founder lists no other member, so it
   * counts the claim of any peer.
   */
  #checkOwnId(from: number, { standing, record }: PeerReport, clusterId: string): string | undefined {
    const { identity, membership } = this.#context
    const { addresses, eligibility } = this.#deps
    const isAlone = this.founders !== undefined && membership.members.size === 1
    if (addresses.isAsConfigured(from)) this.#configuredClusterId = clusterId
    // A peer that still dials a sole founder knows it, even if it cannot confirm its removal yet.
    const isKnown = standing === 'voter' || (isAlone && standing === 'unknown')
    const evidence = isKnown ? 'its peers know a different store' : findRollback(identity.run, record)
    if (isAlone || clusterId === this.#configuredClusterId)
      return eligibility.countWitness(from, standing === 'removed', evidence)
    if (evidence === undefined && standing !== 'removed') return undefined
    return `its cluster ${clusterId} has used this member's id, but has no member at the addresses in \`members\`. If that is this member's cluster, delete this store and join with a new id`
  }

  #join(clusterId: string): void {
    this.#context.identity.update({ clusterId })
    this.#context.emit({ kind: 'cluster-joined', clusterId })
    this.#deps.onChanged()
  }
}

function deriveClusterId(storageIds: readonly unknown[]): string {
  return createHash('sha256').update(storageIds.toSorted().join()).digest('hex').slice(0, 16)
}
