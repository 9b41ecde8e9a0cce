/** Message and snapshot delivery between cluster members. */

export {
  type TcpTransport,
  type TcpTransportOptions,
  tcpTransport,
  transportAdvice,
} from './tcp-transport.ts'
export type { TlsIdentity } from './tls-identity.ts'
