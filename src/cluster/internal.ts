/** Exports for higher layers of this package. Not part of the public API. */

export { type AdminRequest, type AdminStatus, askMember } from './admin-socket.ts'
export type { ProtocolStore } from './driver.ts'
export { findDamage } from './failures.ts'
export { identityCodec, identityKey, listMarks, readIdentity, withoutMarks } from './identity.ts'
export { resolveProtocol } from './member-tuning.ts'
export { hasSoleVoter, isVoter, membershipCodec, reduceMembership } from './membership.ts'
export { openStore } from './open-store.ts'
export { PaxosStore } from './paxos/store.ts'
export { RunningMember } from './running-member.ts'
export { startMember } from './start-member.ts'
export type { Supervisor } from './supervisor.ts'
