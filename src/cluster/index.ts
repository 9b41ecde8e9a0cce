/**
 * State machine replication with Raft or Paxos. See `docs/cluster.md`.
 * @module holdfast/cluster
 */

export {
  IdentityMismatchError,
  MemberClosedError,
  MemberFailedError,
  MemberRemovedError,
  MemberTimeoutError,
} from '../base/index.ts'
export {
  type ApplyResult,
  type KeyValueEntry,
  QuotaExceededError,
  type StateDigest,
  type WatchEvent,
  type WatchOptions,
} from '../kv/index.ts'
export type { LeaderTask } from '../replica/index.ts'
export {
  type CommittedCommand,
  type Machine,
  MachineFailedError,
  MachineSnapshotError,
  MachineVersionError,
  NoQuorumError,
  NotCommittedError,
  OutcomeUnknownError,
  OverloadedError,
  type Position,
  type ProposeOptions,
  ResultLostError,
  type SimpleMachine,
  type StateMachine,
} from '../replica/index.ts'
export type {
  IncomingSnapshot,
  PeerAddress,
  TlsIdentity,
  Transport,
  TransportMember,
  TransportReceiver,
} from '../transport/index.ts'
export { type TcpTransport, type TcpTransportOptions, tcpTransport } from '../transport/index.ts'
export * from './errors.ts'
export type { LifecycleEvent, MemberEvent } from './events.ts'
export type { LockOptions, LockTask } from './lock.ts'
export type { MemberFailure, MemberStatus } from './member-status.ts'
export type { Protocol } from './member-tuning.ts'
export * from './open-key-value.ts'
export { type Member, type MemberOptions, openMember } from './open-member.ts'
export type { CallOptions } from './waits.ts'
