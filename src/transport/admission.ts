/** Decides who may connect to a member. */
import type { Socket } from 'node:net'
import { show } from '../base/index.ts'
import type { Hello } from './handshake.ts'
import { certificateDefect } from './tls-identity.ts'
import type { TransportMember } from './transport.ts'

/** What a member knows of itself, and of the one that connects. */
export interface Known {
  readonly own: TransportMember
  /** Index of the entry that made the members that it knows. */
  readonly membersIndex: number
  /** Address of the member that connects, and the process that answers there; `undefined` as far as it is not known. */
  readonly address: string | undefined
  readonly process: string | undefined
}

/**
 * Returns the address of the member that said `hello` over `socket`.
 * @throws why it may not connect, in words that also the other side can use
 */
export function admit(hello: Hello, socket: Socket, { own, membersIndex, address, process }: Known): string {
  const { cluster, from, to, snapshotBytes } = hello
  if (cluster !== own.cluster)
    throw new Error(`this is a member of cluster ${show(own.cluster)}, not of ${show(cluster)}`)
  if (to !== own.id)
    throw new Error(`this is member ${own.id}, not ${to}: check the addresses of the members`)
  // A member that was away does not know the new ones.
  const isNew = address === undefined && from !== own.id && hello.membersIndex > membersIndex
  const known = isNew ? hello.address : address
  if (known === undefined)
    throw new Error(`${from} is no member, or no longer: add it to the cluster by an id that was never used`)
  const defect = certificateDefect(socket, known)
  if (defect !== undefined)
    throw new Error(`member ${from} is at ${known}, and its certificate does not show it: ${defect}`)
  // Snapshots are only taken from whom we hear, messages are only sent to it.
  const isOther = process === undefined ? snapshotBytes !== undefined : process !== hello.process
  if (isOther)
    throw new Error(
      `another process answers at ${known}, the address of member ${from}: are there two with this id?`,
    )
  return known
}
