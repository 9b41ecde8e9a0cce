/** Authorization of inbound connections. */

import type { Socket } from 'node:net'
import { formatValue } from '../base/index.ts'
import { checkAdvertisedAddress } from './address.ts'
import type { Hello } from './handshake.ts'
import { checkPeerCertificate } from './tls-identity.ts'
import type { TransportMember } from './transport.ts'

/** Local state against which a handshake is checked. */
export interface AdmissionContext {
  readonly self: TransportMember
  /** Log index of the latest membership known locally. */
  readonly membershipIndex: number
  /**
   * The connecting peer's address in that membership, and the id of the process listening there, if known.
   */
  readonly address: string | undefined
  readonly processId: string | undefined
}

/**
 * Validates the handshake received on `socket` and returns the peer's address.
 *
 * @throws {Error} If the peer is rejected. The message is also sent to the peer.
 */
export function admit(
  hello: Hello,
  socket: Socket,
  { self, membershipIndex, address, processId }: AdmissionContext,
): string {
  const { cluster, from, to, snapshotBytes } = hello
  if (cluster !== self.cluster)
    throw new Error(
      `cluster name mismatch: expected ${formatValue(self.cluster)}, got ${formatValue(cluster)}`,
    )
  if (to !== self.id)
    throw new Error(`a connection for member ${to} reached member ${self.id}. Check the member addresses`)
  if (from === self.id) throw new Error(`both ends are member ${from}. Check for a duplicate member id`)
  // A peer with a newer membership may have joined or moved while this member was offline.
  const isClaimPreferred =
    address === undefined || (processId === undefined && hello.membershipIndex > membershipIndex)
  const peerAddress = isClaimPreferred ? hello.address : address
  if (peerAddress === undefined) throw new Error(`member ${from} is unknown and has no address`)
  checkAdvertisedAddress(peerAddress)
  const reason = checkPeerCertificate(socket, peerAddress)
  if (reason !== undefined)
    throw new Error(`invalid certificate for member ${from} at ${peerAddress}: ${reason}`)
  // The peer must be the process that listens at its address. Until that process is known, the peer may
  // receive messages but may not send snapshots.
  const isWrongProcess = processId === undefined ? snapshotBytes !== undefined : processId !== hello.processId
  if (isWrongProcess)
    throw new Error(
      `another process is listening at ${peerAddress}, the address of member ${from}. Check for a duplicate member id`,
    )
  return peerAddress
}
