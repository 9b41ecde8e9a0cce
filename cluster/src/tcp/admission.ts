/** Authorization of inbound connections. */

import type { Socket } from 'node:net'
import { formatValue } from 'holdfast/internal'
import type { TransportMember } from 'holdfast/internal/simulation'
import { checkAdvertisedAddress } from './address.ts'
import type { Hello } from './handshake.ts'
import type { Peer } from './peer.ts'
import { checkPeerHost } from './tls-identity.ts'

/**
 * Validates the handshake received on `socket`, and returns the address that the peer advertises.
 *
 * @throws {Error} If the peer is rejected. The message is also sent to the peer.
 */
export function checkGreeting(hello: Hello, socket: Socket, self: TransportMember): string {
  const { cluster, from, address } = hello
  if (cluster !== self.cluster)
    throw new Error(
      `cluster name mismatch: expected ${formatValue(self.cluster)}, got ${formatValue(cluster)}`,
    )
  if (from === self.id) {
    // A member that has moved to a peer's old address dials itself.
    checkRecipient(hello, self)
    throw new Error(`both ends are member ${from}. Check for a duplicate member id`)
  }
  if (address === undefined) throw new Error(`member ${from} has no address`)
  checkAdvertisedAddress(address)
  checkCertificate(from, socket, address)
  return address
}

/** @throws {Error} If the peer has dialed another member. The message is also sent to the peer. */
export function checkRecipient({ to }: Hello, self: TransportMember): void {
  if (to !== self.id)
    throw new Error(`a connection for member ${to} reached member ${self.id}. Check the member addresses`)
}

/**
 * Checks that the connection comes from the process that this member dials as `peer`.
 *
 * @throws {Error} If the peer is rejected. The message is also sent to the peer.
 */
export function checkProcess(hello: Hello, socket: Socket, { address, processId }: Peer): void {
  // The process id is no secret, so the certificate must also match the address that is dialed.
  checkCertificate(hello.from, socket, address)
  // Until the process at that address is known, the peer may receive messages but may not send snapshots.
  if (processId === undefined ? hello.snapshotBytes !== undefined : processId !== hello.processId)
    throw new Error(
      `another process is listening at ${address}, the address of member ${hello.from}. Check for a duplicate member id`,
    )
}

function checkCertificate(id: number, socket: Socket, address: string): void {
  const reason = checkPeerHost(socket, address)
  if (reason !== undefined) throw new Error(`invalid certificate for member ${id} at ${address}: ${reason}`)
}
