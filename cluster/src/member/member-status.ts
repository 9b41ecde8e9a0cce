/** Describes a member for its application and its observer. */

import type { FailureReason } from 'holdfast'
import type { Protocol } from 'holdfast/internal'
import type { MemberStats, MemberTransport } from '../base/index.ts'
import type { MemberEvent } from '../context/events.ts'
import type { MemberContext, PeerContext } from '../context/member-context.ts'
import { hasQuorum, isVoter } from '../context/membership.ts'
import type { Role } from '../engines/index.ts'
import type { DivergenceDetector } from '../peers/divergence.ts'
import type { Peers } from '../peers/peers.ts'
import { majorityTime } from '../peers/wall-clock.ts'
import type { CatchUp } from '../replication/catch-up.ts'

/** The error that keeps a member out of service, as plain data. */
export interface MemberFailure {
  /** The `code` of a Holdfast error. */
  readonly code: string | undefined
  readonly reason: FailureReason
  readonly message: string
}

/** One member's view of itself and its cluster, as plain JSON data. It may be out of date. */
export interface MemberStatus {
  readonly id: number
  readonly protocol: Protocol
  /**
   * - `ready`: the member is a voter, is not stalled, and lags by at most two election timeouts. It also has
   *   a two-way link to the leader, or leads a quorum that is not stalled.
   * - `catching-up`: the member reaches a leader or is the leader, but another condition of `ready` is not
   *   met.
   * - `no-leader`: no leader is reachable, or the member has not joined a cluster yet.
   * - `failed`: a read or write has failed, and the member will reopen its store. A member whose state has
   *   diverged is also `failed`, but stays so until an operator intervenes.
   * - `repairing`: the member is replacing damaged data with a peer's snapshot.
   * - `removed`: the member has stopped because it was removed from the cluster.
   * - `stopped`: the member is closing or has closed, and rejects calls.
   */
  readonly state: 'catching-up' | 'ready' | 'no-leader' | 'failed' | 'repairing' | 'removed' | 'stopped'
  /**
   * The cause, if the member is `failed` or `repairing`, or `stopped` by a failure that needs an operator. If it
   * is `catching-up` or `repairing` and could not store a peer's snapshot, the error of that attempt.
   */
  readonly failure: MemberFailure | undefined
  /** Unique id of the cluster, or `undefined` until this member has founded or joined one. */
  readonly clusterId: string | undefined
  /** A Paxos member is only ever `leader` or `follower`. */
  readonly role: Role
  /** Id of the leader, or `undefined` if no leader is known. */
  readonly leader: number | undefined
  /** Grows with every election. Under Paxos it encodes the ballot, so it grows in large steps. */
  readonly term: number
  /** Index of the last entry applied on this member. */
  readonly applied: number
  /** Whether the log's disk or the state machine has stopped making progress. */
  readonly isStalled: boolean
  /** Whether the checksums of the voters' states differ, and none has a majority. */
  readonly isStateDisputed: boolean
  /** The addresses in the membership by member id, including the learners. */
  readonly members: Readonly<Record<number, string>>
  /** The actual addresses of the members that were found elsewhere. Record them with `members.update`. */
  readonly moved: Readonly<Record<number, string>>
  /** Ids of the members that do not vote yet. */
  readonly learners: readonly number[]
  /** Ids of the members with which this member has no working link. */
  readonly unreachable: readonly number[]
  /** Rejection reasons, keyed by peer id, for the peers that fail the identity check or dispute this store. */
  readonly rejected: Readonly<Record<number, string>>
  /**
   * Highest replicated log index by member id: the match index under Raft, and the decided index under Paxos.
   * Empty unless this member is the leader.
   */
  readonly progress: Readonly<Record<number, number>>
}

/** Describes a member that takes no part in consensus. */
export function describeIdleMember(
  { id, protocol, identity, membership }: PeerContext,
  peers: Peers,
  term: number,
): MemberStatus {
  return {
    id,
    protocol,
    state: 'no-leader',
    failure: undefined,
    clusterId: identity.current.clusterId,
    role: 'follower',
    leader: undefined,
    term,
    applied: 0,
    isStalled: false,
    isStateDisputed: false,
    members: Object.fromEntries(membership.members),
    moved: Object.fromEntries(peers.addresses.moved),
    learners: [...membership.learners],
    unreachable: [...membership.members.keys()].filter((peer) => peer !== id && !peers.isReachable(peer)),
    rejected: Object.fromEntries(peers.rejections),
    progress: {},
  }
}

/** Returns the statistics that follow from `status` and the member's transport. */
export function toMemberStats(
  status: MemberStatus,
  { certificateExpiresAtMs }: MemberTransport,
): MemberStats {
  const { id, state, role, leader, term, progress, isStalled, isStateDisputed, members, learners } = status
  const last = Math.max(...Object.values(progress))
  const followerLags = new Map(
    Object.entries(progress).map(([member, index]) => [Number(member), last - index]),
  )
  followerLags.delete(id)
  return {
    leaderChanges: 0,
    stepDowns: 0,
    snapshotSendFailures: 0,
    role,
    leader,
    term,
    isReady: state === 'ready',
    isRepairing: state === 'repairing',
    isStalled,
    isStateDisputed,
    voters: Object.keys(members).length - learners.length,
    hasQuorum: false,
    certificateExpiresAtMs,
    clockOffsetMs: undefined,
    learners: learners.length,
    unreachablePeers: status.unreachable.length,
    rejectedPeers: Object.keys(status.rejected).length,
    followerLags,
  }
}

export class StatusReporter {
  readonly #context: MemberContext
  readonly #peers: Peers
  readonly #catchUp: CatchUp
  readonly #divergence: DivergenceDetector
  readonly #counts = { leaderChanges: 0, stepDowns: 0, snapshotSendFailures: 0 }
  /** Why the last snapshot from a peer was not stored. It holds until the member gets beyond `applied`. */
  #failedTransfer: { readonly applied: number; readonly failure: MemberFailure } | undefined

  constructor(context: MemberContext, peers: Peers, catchUp: CatchUp, divergence: DivergenceDetector) {
    this.#context = context
    this.#peers = peers
    this.#catchUp = catchUp
    this.#divergence = divergence
  }

  count(event: MemberEvent): void {
    if (event.kind === 'leader' && event.leader !== undefined) this.#counts.leaderChanges += 1
    if (event.kind === 'step-down') this.#counts.stepDowns += 1
    if (event.kind === 'snapshot-sent' && 'error' in event) this.#counts.snapshotSendFailures += 1
  }

  recordTransfer(failure: MemberFailure | undefined): void {
    this.#failedTransfer = failure && { applied: this.#context.replica.applied.index, failure }
  }

  get status(): MemberStatus {
    const context = this.#context
    const { view, replica, isStalled } = context
    const state = this.#state()
    const isStuck = state === 'catching-up' && this.#failedTransfer?.applied === replica.applied.index
    return {
      ...describeIdleMember(context, this.#peers, view.term),
      ...view,
      state,
      failure: isStuck ? this.#failedTransfer?.failure : undefined,
      applied: replica.applied.index,
      isStalled,
      isStateDisputed: !context.isClosing && this.#divergence.isDisputed,
      get progress() {
        return context.view.role === 'leader' ? Object.fromEntries(context.driver.progress()) : {}
      },
    }
  }

  get stats(): MemberStats {
    const { clock, runtime, isClosing } = this.#context
    const majority = clock === 'wall' ? majorityTime(this.#context, this.#peers) : undefined
    return {
      ...toMemberStats(this.status, this.#context.transport),
      ...this.#counts,
      hasQuorum: !isClosing && this.#hasQuorum,
      clockOffsetMs: majority === undefined ? undefined : runtime.wallTime() - majority,
    }
  }

  /** Whether this member reaches a majority of the voters that are neither stalled nor closing. */
  get #hasQuorum(): boolean {
    const { id, membership, isStalled } = this.#context
    return hasQuorum(membership, (voter) => (voter === id ? !isStalled : this.#peers.isAvailable(voter)))
  }

  #state(): MemberStatus['state'] {
    const { id, view, driver, membership, isStalled, isClosing } = this.#context
    if (isClosing) return membership.removed.includes(id) ? 'removed' : 'stopped'
    // Heartbeats also arrive over a link that works in only one direction.
    if (view.leader !== id && !this.#peers.isReachable(view.leader ?? 0)) return 'no-leader'
    const isCurrent = driver.isCurrent && this.#catchUp.isCaughtUp(id)
    const canCommit = view.leader !== id || this.#hasQuorum
    return isCurrent && canCommit && !isStalled && isVoter(membership, id) ? 'ready' : 'catching-up'
  }
}
