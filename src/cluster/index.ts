/** State machine replication built on etcd's raft library. See `docs/cluster.md`. */

export type {
  IncomingSnapshot,
  TlsIdentity,
  Transport,
  TransportMember,
  TransportReceiver,
} from '../transport/index.ts'
export { type TcpTransportOptions, tcpTransport } from '../transport/index.ts'
export * from './errors.ts'
export type { Machine } from './machine.ts'
export { type Member, type MemberOptions, openMember, type ProposeOptions } from './open-member.ts'
export type { MemberStatus } from './running-member.ts'
