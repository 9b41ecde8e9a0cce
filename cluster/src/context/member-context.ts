/** The resources and state that the parts of a running member share. */
import type { LogId } from 'holdfast/raft'
import type { MemberTransport } from '../base/index.ts'
import type { Role } from '../engines/index.ts'
import type { Replica, ReplicaRuntime } from '../replica/index.ts'
import type { Driver, ProtocolStore } from './driver.ts'
import type { MemberEvent } from './events.ts'
import type { StoredIdentity } from './identity.ts'
import type { MemberLimits } from './member-tuning.ts'
import type { ClusterMembership } from './membership.ts'
import type { PeerHealth } from './peer-report.ts'
import type { Waits } from './waits.ts'

/** A member's view of the current term. */
export interface LeaderView {
  readonly leader: number | undefined
  readonly term: number
  readonly role: Role
}

/**
 * The part of the context that a member needs in order to exchange reports with its peers. During a repair
 * there is no driver or replica, so only this part exists.
 */
export interface PeerContext extends MemberLimits {
  readonly id: number
  /** The address that this member advertises, and its `members` option. */
  readonly address: string | undefined
  readonly configuredMembers: ReadonlyMap<number, string>
  readonly identity: StoredIdentity
  readonly store: ProtocolStore
  readonly transport: MemberTransport
  readonly runtime: ReplicaRuntime
  /** The applied membership, which is durable on this member. */
  membership: ClusterMembership
  /** Ticks since the start. Failure detection counts these, so that a paused process suspects nobody. */
  ticks: number
  /** Returns the state of this member, for its reports. */
  health(): PeerHealth
  /** See {@link Driver.acknowledged}. */
  acknowledged(): ReadonlyMap<number, LogId>
  emit(event: MemberEvent): void
  fail(error: unknown): void
}

export type MemberLocation = Pick<PeerContext, 'membership' | 'address' | 'configuredMembers'>

export interface MemberContext extends PeerContext {
  readonly driver: Driver
  readonly replica: Replica<unknown, unknown>
  readonly waits: Waits
  view: LeaderView
  isStalled: boolean
  isClosing: boolean
  /** Updates {@link view}. After a change of leader or term, pending requests are sent again. */
  setView(view: LeaderView): void
  /** Runs `action` and schedules the driver, unless the member has stopped. An error stops the member. */
  input(action: () => void): void
}
