/** Message and snapshot delivery between cluster members. */
export { type TcpTransportOptions, tcpTransport } from './tcp-transport.ts'
export type { TlsIdentity } from './tls-identity.ts'
export type {
  IncomingSnapshot,
  Transport,
  TransportMember,
  TransportReceiver,
} from './transport.ts'
