/** Exports for higher layers of this package. Not part of the public API. */

export { type AdminRequest, type AdminStatus, askMember } from './admin-socket.ts'
export { identityCodec, identityKey } from './identity.ts'
export { reduceMembership } from './membership.ts'
export { RunningMember } from './running-member.ts'
export { type SupervisedMember, startMember } from './start-member.ts'
