/**
 * State machine replication built on OmniPaxos. See `docs/paxos.md`.
 * @module holdfast/paxos-cluster
 */

export {
  IdentityMismatchError,
  MemberClosedError,
  MemberFailedError,
  MemberRemovedError,
  MemberTimeoutError,
} from '../base/index.ts'
export {
  type Machine,
  NoQuorumError,
  NotCommittedError,
  OutcomeUnknownError,
  OverloadedError,
  ResultLostError,
} from '../replica/index.ts'
export { type Transport, tcpTransport } from '../transport/index.ts'
export type * from './member.ts'
export { openPaxosMember } from './open-paxos-member.ts'
export { MalformedMessageError } from './packet.ts'
