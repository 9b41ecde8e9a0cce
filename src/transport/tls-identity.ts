/** Mutual TLS authentication between members. */
import type { Socket } from 'node:net'
import { checkServerIdentity, TLSSocket } from 'node:tls'
import { parseAddress } from './address.ts'

/** TLS credentials of a member, in PEM format. */
export interface TlsIdentity {
  readonly key: string | Buffer
  /** Certificate for the host in this member's address, valid for both server and client authentication. */
  readonly cert: string | Buffer
  /** Certificate of the cluster's CA. The CA should sign member certificates only. */
  readonly ca: string | Buffer
}

/**
 * Checks the peer's certificate against the CA and the host in `address`. Returns the reason for rejecting
 * it, or `undefined` if it is valid or the socket does not use TLS.
 */
export function checkPeerCertificate(socket: Socket, address: string): string | undefined {
  if (!(socket instanceof TLSSocket)) return undefined
  if (!socket.authorized) return `not trusted by the cluster's CA (${socket.authorizationError})`
  return checkServerIdentity(parseAddress(address).host, socket.getPeerCertificate())?.message
}
