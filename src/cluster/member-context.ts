/** The resources and state that the parts of a running member share. */
import type { ConsensusEngine, Ready } from '../engines/index.ts'
import type { RaftStorage } from '../raft/index.ts'
import type { Replica, ReplicaRuntime } from '../replica/index.ts'
import type { Transport } from '../transport/index.ts'
import type { MemberEvent } from './events.ts'
import type { StoredIdentity } from './identity.ts'
import type { MemberLimits } from './member-tuning.ts'
import type { ClusterMembership } from './membership.ts'
import type { Waits } from './waits.ts'

export interface MemberContext extends MemberLimits {
  readonly id: number
  readonly identity: StoredIdentity
  readonly storage: RaftStorage
  readonly transport: Transport
  readonly engine: ConsensusEngine
  readonly replica: Replica<unknown, unknown>
  readonly runtime: ReplicaRuntime
  readonly waits: Waits
  /** The applied membership, which is durable on this member. */
  membership: ClusterMembership
  /** The engine's state as of the last pass of the Ready loop. */
  raft: Pick<Ready, 'leader' | 'term' | 'role'>
  /** Ticks since the start. Failure detection counts these, so that a paused process suspects nobody. */
  ticks: number
  isStalled: boolean
  isClosing: boolean
  emit(event: MemberEvent): void
  /** Runs `action` and schedules the Ready loop, unless the member has stopped. An error stops the member. */
  input(action: () => void): void
  fail(error: unknown): void
}
