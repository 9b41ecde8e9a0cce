/**
 * State machine replication with Raft or Paxos. Start with {@link openMember}.
 * @module holdfast/cluster
 */
export {
  type CallOptions,
  type Member,
  type MemberEvent,
  type MemberOptions,
  type MemberStatus,
  openMember,
  type Protocol,
} from '../cluster/index.ts'
export {
  type PeerAddress,
  type TcpTransport,
  type TcpTransportOptions,
  type TlsIdentity,
  type Transport,
  type TransportMember,
  type TransportReceiver,
  tcpTransport,
} from '../cluster/tcp/index.ts'
export type { LeaderTask } from '../replica/index.ts'
