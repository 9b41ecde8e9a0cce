/**
 * The boundary between a member and its consensus protocol. The member owns identity, peers, membership calls,
 * status, limits and shutdown. A protocol supplies a store, and a loop that drives its engine.
 */

import type { LogStore, StoreOptions } from 'holdfast'
import type { Protocol } from 'holdfast/internal'
import type { IncomingSnapshot } from 'holdfast/internal/simulation'
import type { LogId, SnapshotStore } from 'holdfast/raft'
import type { ReplicaLog } from '../replica/index.ts'
import type { MemberTuning } from './member-tuning.ts'
import type { ClusterMembership } from './membership.ts'
import type { ReceivedMessage } from './message.ts'

export interface StoreSettings extends StoreOptions, Pick<MemberTuning, 'observer' | 'failpoints'> {
  readonly name: string
}

/** A member's open store. Indexes are those of the replica, which start at 1. */
export interface ProtocolStore {
  readonly protocol: Protocol
  readonly logStore: LogStore
  readonly snapshots: SnapshotStore
  readonly replicaLog: ReplicaLog
  /** The stored term, or the promised ballot as a term. It never decreases. */
  readonly term: number
  /** Durably commits the empty first entry of a new cluster. The log must be empty. */
  found(): void
  /** Makes a restored log continue from the newest snapshot, unless it does already. Durable after the next flush. */
  adoptSnapshot(): Promise<void>
  /**
   * Begins a new cluster with everything that a restored store holds. Durably advances the term and appends
   * `firstEntry`. May be repeated after a crash.
   */
  beginRestored(firstEntry: Uint8Array): void
  /**
   * Returns the protocol data that must accompany this member's snapshot at `index`. The peer that receives
   * the snapshot passes this data to {@link install} as `origin`.
   */
  originOf(index: number): Uint8Array
  /**
   * Makes the log start after a peer's snapshot, which must be stored and not precede the log. Keeps the vote, and
   * every later entry that may be committed. No engine may be running. Durable after the next flush.
   */
  install(snapshot: LogId, origin: Uint8Array): void
  close(): void
  abort(): void
}

/** The work that a driver is waiting for, from which the member detects a stall. */
export interface Backlog {
  readonly isWriting: boolean
  readonly completedWrites: number
  readonly isApplying: boolean
}

/**
 * Runs an engine. It reports the leader through `MemberContext.setView`, and committed entries to the replica.
 * An error from any method ends the member's run.
 */
export interface Driver {
  /** Whether this member takes part in the current term, and has applied the entries of all earlier ones. */
  readonly isCurrent: boolean
  readonly backlog: Backlog
  /** The index through which the engine allows a purge. */
  readonly releasedIndex: number
  /** Returns the index that each member is known to have reached. Complete at least on the leader. */
  progress(): ReadonlyMap<number, number>
  /** Returns a term and an index that each peer is known to have stored, in order to detect a rollback. */
  acknowledged(): ReadonlyMap<number, LogId>
  /** Advances the engine's clock. Not called until the member has a cluster id. */
  tick(isDiskStalled: boolean): void
  /** Does the work that the input since the last call has caused. */
  process(): void
  /** Elects a sole voter without waiting for the election timeout. */
  startAlone(): void
  /** Handles a message from an admitted peer. Kinds that mean nothing to the protocol are ignored. */
  receive(from: number, message: ReceivedMessage): void
  /**
   * Wraps an incoming snapshot transfer, so that the driver installs the snapshot once it is complete. `data`
   * is what the sender's driver attached to the snapshot.
   */
  receiveSnapshot(from: number, incoming: IncomingSnapshot & LogId, data: Uint8Array): IncomingSnapshot
  /** Reports that the transport has lost its link to a peer. */
  disconnected(id: number): void
  /** Asks for the index at which a read is linearizable. The answer, if any, goes to `Reads.confirm`. */
  requestRead(request: number): void
  /** Reports that `MemberContext.membership` has changed. */
  membershipChanged(previous: ClusterMembership): void
  /** Starts to hand leadership to voter `to`. It may have no effect. */
  transferLeader(to: number): void
  /** Resolves when the writes in progress have ended. Never rejects. */
  idle(): Promise<void>
}
