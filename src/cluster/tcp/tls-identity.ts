/** Mutual TLS authentication between members. */
import { X509Certificate } from 'node:crypto'
import type { Socket } from 'node:net'
import { checkServerIdentity, createSecureContext, TLSSocket } from 'node:tls'
import { InvalidArgumentError, messageOf } from '../../base/index.ts'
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
  const certificate = socket.getPeerCertificate()
  // Node reports a resumed TLS 1.3 session as authorized even if the client never sent a certificate.
  if (certificate.raw === undefined) return "not trusted by the cluster's CA (the peer sent no certificate)"
  return checkServerIdentity(parseAddress(address).host, certificate)?.message
}

/** @throws {InvalidArgumentError} If a part is missing or malformed, or the key does not match. */
export function checkTlsIdentity(tls: TlsIdentity): void {
  try {
    // Node accepts empty values, and without a CA it would trust the public ones.
    if (!tls.key?.length) throw new Error('the key is empty')
    for (const pem of [tls.cert, tls.ca]) new X509Certificate(pem)
    createSecureContext(tls)
  } catch (cause) {
    const message = `Invalid TLS credentials: ${messageOf(cause)}. Pass a matching key, cert and ca in PEM format`
    throw new InvalidArgumentError('tls', message, { cause })
  }
}
