/**
 * State machine replication with Raft or Paxos. Start with {@link openMember} or {@link openKeyValue}, and
 * test your machine with {@link simulate}.
 *
 * This entry point is outside the promise of a stable API: any minor release may change it.
 * @module holdfast/cluster
 */

export type { Protocol } from '../base/index.ts'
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
  type Role,
  type SimulateOptions,
  type SimulationReport,
  StaleStoreError,
  StateDivergedError,
  simulate,
  type TcpTransport,
  type TcpTransportOptions,
  type TlsIdentity,
  tcpTransport,
} from '../cluster/index.ts'
export type {
  PeerAddress,
  Transport,
  TransportMember,
  TransportReceiver,
} from '../network/index.ts'
export type { SimulatedFault } from '../simulation/index.ts'
export type { LeaderTask } from '../state/replica/index.ts'
