/** What replicas and members report to the observer of their stores. */
import type { Completed, Opened, StoreObserver } from 'holdfast'

/** Current statistics of a replica. */
export interface ReplicaStats {
  readonly committedIndex: number
  readonly appliedIndex: number
  /** The index of the last control record, or `undefined` for an in-memory machine. */
  readonly controlRecordIndex: number | undefined
  /** The machine version in force. */
  readonly version: number
  /** The newest machine version that this replica's code implements. */
  readonly supportedVersion: number
  /** The approximate memory held by pending proposals. */
  readonly pendingBytes: number
  readonly hasFailed: boolean
}

/** Current statistics of a cluster member. */
export interface MemberStats {
  /** `leader` or `follower`, and under Raft also `candidate` or `precandidate`. */
  readonly role: string
  /** The ID of the leader, if known. */
  readonly leader: number | undefined
  readonly term: number
  /** The number of leader changes this member has observed since it opened. */
  readonly leaderChanges: number
  /** The number of leadership transfers this member has started. */
  readonly stepDowns: number
  readonly snapshotSendFailures: number
  /** Whether the member is a voter that knows a leader and has caught up. */
  readonly isReady: boolean
  /** Whether the log's disk or the state machine has stopped making progress. */
  readonly isStalled: boolean
  /** The number of voters in this member's view of the membership. */
  readonly voters: number
  /** Whether the member runs and reaches a majority of the voters, not counting stalled or closing ones. */
  readonly hasQuorum: boolean
  /** The number of members that do not vote yet. */
  readonly learners: number
  readonly unreachablePeers: number
  /** The number of peers that currently fail the identity check. */
  readonly rejectedPeers: number
  /** Whether the member is replacing damaged data with a peer's snapshot. */
  readonly isRepairing: boolean
  /** Whether the state checksums of the voters differ, and none has a majority. */
  readonly isStateDisputed: boolean
  /** When this member's TLS certificate, or one that it depends on, expires, in Unix milliseconds. */
  readonly certificateExpiresAtMs: number | undefined
  /** The time by which this member's wall clock is ahead of the majority's, if replicated time follows it. */
  readonly clockOffsetMs: number | undefined
  /** The replication lag in entries, by member ID. Empty unless this member is the leader. */
  readonly followerLags: ReadonlyMap<number, number>
}

/** Outcomes of a proposal. `not_committed` guarantees that it had no effect, and `unknown` does not. */
export const proposalOutcomes = ['applied', 'not_committed', 'unknown'] as const

/** The outcome of a proposal, as in the `outcome` label of the metrics. */
export type ProposalOutcome = (typeof proposalOutcomes)[number]

/** A replica or a member has opened. It has the name of its log. */
export type ClusterOpenEvent = Opened<'replica', ReplicaStats> | Opened<'member', MemberStats>

/**
 * An operation of a replica or a member has completed:
 * - `apply`: a replica applied a batch of `commands` commands, excluding duplicates.
 * - `proposal`: a proposal submitted on this replica settled.
 * - `install`: a replica restored its machine from a received snapshot of `bytes` bytes.
 * - `replica_control_record`: a replica synced its on-disk machine and recorded that in the log.
 * - `repair`: a member replaced damaged data with a peer's snapshot.
 *
 * A replica also reports a `snapshot` that it has pinned for sending, as a store reports one that it has written.
 */
export type ClusterOperationEvent =
  | (Completed<'apply'> & { readonly commands: number })
  | (Completed<'proposal'> & { readonly outcome: ProposalOutcome })
  | (Completed<'install'> & { readonly bytes: number })
  | Completed<'replica_control_record' | 'repair'>

/** Receives the events of a replica or a member, and those of its stores. */
export type ClusterObserver = StoreObserver<ClusterOpenEvent, ClusterOperationEvent>
