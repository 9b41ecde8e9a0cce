/**
 * State machine replication with Raft or Paxos. Start with {@link openMember} or {@link openKeyValue}, and
 * test your machine with {@link simulate}.
 *
 * This entry point is outside the promise of a stable API: any minor release may change it.
 * @module holdfast-cluster
 */

export { OverloadedError } from 'holdfast'
export type { KeyValueEntry, Protocol, ReadValue, WatchEvent, WatchOptions } from 'holdfast/internal'
// The toolkit's own simulator runs on this network, so its code is in that package.
export {
  type IncomingSnapshot,
  type LinkFault,
  MemoryNetwork,
  type MemoryNetworkOptions,
  type PeerAddress,
  type Transport,
  type TransportMember,
  type TransportReceiver,
} from 'holdfast/internal/simulation'
export type {
  ClusterObserver,
  ClusterOpenEvent,
  ClusterOperationEvent,
  MemberStats,
  MemberTransport,
  ProposalOutcome,
  ReplicaStats,
} from '../base/index.ts'
export {
  type CallOptions,
  type ConditionOptions,
  EngineFailedError,
  type KeyValue,
  type KeyValueData,
  type KeyValueOptions,
  type KeyValuePage,
  type KeyValueScanOptions,
  type LifecycleEvent,
  type MachineContext,
  type Member,
  MemberDamagedError,
  type MemberEvent,
  MemberFailedError,
  type MemberFailure,
  type MemberOptions,
  MemberRemovedError,
  type MemberStatus,
  MemberTimeoutError,
  type MemberTuning,
  openKeyValue,
  openMember,
  type PutOptions,
  QuorumLossError,
  QuotaExceededError,
  type Role,
  type SimulatedFault,
  type SimulateOptions,
  type SimulationReport,
  StaleStoreError,
  StateDivergedError,
  simulate,
  type TcpTransport,
  type TcpTransportOptions,
  type TlsIdentity,
  tcpTransport,
} from '../index.ts'
export { clusterComponents } from '../metrics/index.ts'
export {
  type LeaderTask,
  MachineFailedError,
  MachineSnapshotError,
  MachineVersionError,
  NoQuorumError,
  NotCommittedError,
  OutcomeUnknownError,
  ResultLostError,
} from '../replica/index.ts'
