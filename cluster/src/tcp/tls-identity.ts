/** Mutual TLS authentication between members. */
import { X509Certificate } from 'node:crypto'
import type { Socket } from 'node:net'
import { checkServerIdentity, createSecureContext, TLSSocket } from 'node:tls'
import { InvalidArgumentError } from 'holdfast'
import { checkObject, checkOptions, compareBytes, messageOf } from 'holdfast/internal'
import { parseAddress } from './address.ts'

/** TLS credentials of a member, in PEM format. */
export interface TlsIdentity {
  readonly key: string | Buffer
  /**
   * Certificate for the host in this member's address, valid for both server and client authentication. Any
   * intermediate certificates follow it.
   */
  readonly cert: string | Buffer
  /** Certificate of the cluster's CA, or of several while one replaces another. A CA should sign members only. */
  readonly ca: string | Buffer
}

/** A certificate, followed by those that may have issued it. */
type Presented = readonly [X509Certificate, ...X509Certificate[]]

/** Limits the work for a peer that presents many certificates which issue each other. */
const maxPeerCertificates = 6

/** The object identifiers of `serverAuth` and `clientAuth`. */
const requiredUsages = ['1.3.6.1.5.5.7.3.1', '1.3.6.1.5.5.7.3.2']

/** A {@link TlsIdentity} that is well-formed. */
export class Credentials {
  /**
   * What to pass to TLS: the certificates that were parsed, encoded anew. OpenSSL silently skips the rest of a file
   * that `cat` has joined from parts with a byte-order mark, or without a last line break.
   */
  readonly tls: TlsIdentity
  /** When the first certificate of the chain expires, in Unix milliseconds. */
  readonly expiresAtMs: number
  readonly #own: Presented
  readonly #authorities: readonly X509Certificate[]

  /** @throws {InvalidArgumentError} If a part is missing, unknown or malformed, or the key does not match. */
  constructor(tls: TlsIdentity) {
    checkObject('tls', tls, '{ key, cert, ca }')
    checkOptions(tls, ['key', 'cert', 'ca'])
    // Node accepts empty values, and without a CA it would trust the public ones.
    for (const name of ['key', 'cert', 'ca'] as const)
      if (!String(tls[name]).includes('-----BEGIN '))
        throw new InvalidArgumentError(
          'tls',
          `Invalid TLS credentials: ${name} is missing or is not PEM. Pass the contents of its file, and not the path`,
        )
    try {
      this.#own = parseCertificates(tls.cert)
      this.#authorities = parseCertificates(tls.ca)
      this.tls = { key: String(tls.key), cert: this.#own.join(''), ca: this.#authorities.join('') }
      createSecureContext(this.tls)
    } catch (cause) {
      const message = `Invalid TLS credentials: ${messageOf(cause)}. Pass a matching key, cert and ca in PEM format, with no passphrase on the key`
      throw new InvalidArgumentError('tls', message, { cause })
    }
    const expiries = this.#chainsOf(this.#own).map((chain) => Math.min(...chain.map(expiryOf)))
    this.expiresAtMs = expiries.length > 0 ? Math.max(...expiries) : expiryOf(this.#own[0])
  }

  /** @throws {InvalidArgumentError} If a peer with the same authorities would now reject the certificate at `address`. */
  assertAcceptable(address: string | undefined): void {
    const refuse = (problem: string) =>
      new InvalidArgumentError(
        'tls',
        `Cannot use the new certificate, so the old one stays in use: ${problem}`,
      )
    const validFromMs = Date.parse(this.#own[0].validFrom)
    if (this.#chainsOf(this.#own).length === 0)
      throw refuse('no authority in `ca` has signed it. Add its authority to `ca` on every member first')
    if (this.expiresAtMs < Date.now())
      throw refuse(`it or its authority expired at ${new Date(this.expiresAtMs).toISOString()}. Renew it`)
    if (validFromMs > Date.now())
      throw refuse(
        `it is not valid before ${new Date(validFromMs).toISOString()}. Check the clocks, and retry then`,
      )
    const [own] = this.#own
    if (!requiredUsages.every((usage) => own.keyUsage?.includes(usage) ?? true))
      throw refuse('its extended key usage must allow both server and client authentication')
    const mismatch = address && checkServerIdentity(parseAddress(address).host, own.toLegacyObject())
    if (mismatch) throw refuse(`it is not for the host of this member, ${address} (${mismatch.message})`)
  }

  /**
   * Returns whether the peer has presented a certificate that one of the authorities has signed. Expiry does not
   * count, because the peer may be the next to be renewed.
   */
  hasSigned(socket: TLSSocket): boolean {
    const presented: X509Certificate[] = []
    // The result is empty during the handshake, and null once the socket is closed.
    let peer = socket.getPeerCertificate(true)
    while (peer?.raw !== undefined && presented.length < maxPeerCertificates) {
      presented.push(new X509Certificate(peer.raw))
      if (peer.issuerCertificate === peer) break
      peer = peer.issuerCertificate
    }
    const [certificate, ...intermediates] = presented
    return certificate !== undefined && this.#chainsOf([certificate, ...intermediates]).length > 0
  }

  /** Returns each chain of signatures from the first certificate to a root among the authorities. */
  #chainsOf([certificate, ...intermediates]: Presented): X509Certificate[][] {
    // An old root may lack the extension that marks an authority.
    const mayIssue = (issuer: X509Certificate) => issuer.ca || this.#authorities.includes(issuer)
    const extend = (last: X509Certificate, unused: readonly X509Certificate[]): X509Certificate[][] => {
      const isRoot =
        last.subject === last.issuer && this.#authorities.some(({ raw }) => compareBytes(raw, last.raw) === 0)
      if (isRoot) return [[last]]
      return unused
        .filter((issuer) => mayIssue(issuer) && last.checkIssued(issuer) && last.verify(issuer.publicKey))
        .flatMap((issuer) =>
          extend(
            issuer,
            unused.filter((other) => other !== issuer),
          ),
        )
        .map((chain) => [last, ...chain])
    }
    return extend(certificate, [...intermediates, ...this.#authorities])
  }
}

function parseCertificates(pem: string | Buffer): Presented {
  // The end is optional, so that a certificate which is cut short fails to parse instead of being skipped.
  const [first = pem, ...others] =
    String(pem).match(/-----BEGIN [^-]*CERTIFICATE-----[^-]*(?:-----END [^-]*-----)?/g) ?? []
  return [new X509Certificate(first), ...others.map((text) => new X509Certificate(text))]
}

function expiryOf({ validTo }: X509Certificate): number {
  return Date.parse(validTo)
}

/** @throws {Error} If the socket uses TLS, and the handshake has not verified a certificate of the peer. */
export function assertAuthorized(socket: Socket): void {
  if (!(socket instanceof TLSSocket)) return
  // Node reports a resumed TLS 1.3 session as authorized even if the client never sent a certificate.
  if (socket.authorized && socket.getPeerCertificate().raw !== undefined) return
  const reason = socket.authorizationError ?? 'the peer sent no certificate'
  throw new Error(`invalid certificate: not trusted by the cluster's CA (${reason})`)
}

/**
 * Checks an authorized peer's certificate against the host in `address`. Returns the reason for rejecting it, or
 * `undefined` if it is valid or the socket does not use TLS.
 */
export function checkPeerHost(socket: Socket, address: string): string | undefined {
  if (!(socket instanceof TLSSocket)) return undefined
  return checkServerIdentity(parseAddress(address).host, socket.getPeerCertificate())?.message
}
