/** Message and snapshot delivery between cluster members. */

export type { PeerAddress, Transport, TransportMember, TransportReceiver } from '../../network/transport.ts'
export { type TcpTransport, type TcpTransportOptions, tcpTransport } from './tcp-transport.ts'
export type { TlsIdentity } from './tls-identity.ts'
