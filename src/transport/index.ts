/** Message and snapshot delivery between cluster members. */
export { type TcpTransportOptions, tcpTransport } from './tcp-transport.ts'
export { type TlsIdentity } from './tls-identity.ts'
export {
  type IncomingSnapshot,
  type Transport,
  type TransportMember,
  type TransportReceiver,
} from './transport.ts'
