/** How members know each other. */
import type { Socket } from 'node:net'
import { checkServerIdentity, TLSSocket } from 'node:tls'
import { parseAddress } from './address.ts'

/** What this member shows to the others, and knows them by. PEM. */
export interface TlsIdentity {
  readonly key: string | Buffer
  /** Good for servers and for clients. It names the host of this member's address. */
  readonly cert: string | Buffer
  /** The authority that signs the certificates of the members, and nothing else. */
  readonly ca: string | Buffer
}

/** Why who connected over `socket` is not the member at `address`; `undefined` if it is, and always without TLS. */
export function certificateDefect(socket: Socket, address: string): string | undefined {
  if (!(socket instanceof TLSSocket)) return undefined
  if (!socket.authorized) return `no certificate of the cluster's authority (${socket.authorizationError})`
  return checkServerIdentity(parseAddress(address).host, socket.getPeerCertificate())?.message
}
