/** State machine replication with Raft or Paxos. See `cluster/docs/guide.md`. */

export * from './context/errors.ts'
export type { LifecycleEvent, MemberEvent } from './context/events.ts'
export {
  type BackupOrigin,
  identityCodec,
  identityKey,
  listMarks,
  type MemberIdentity,
  markRestored,
  readIdentity,
  retirementError,
  withoutMarks,
  writeIdentity,
} from './context/identity.ts'
export type { MemberTuning } from './context/member-tuning.ts'
export type { CallOptions } from './context/waits.ts'
export { EngineFailedError, type Role } from './engines/index.ts'
export * from './key-value/open-key-value.ts'
export { type AdminRequest, askMember } from './member/admin-socket.ts'
export type { MemberFailure, MemberStatus } from './member/member-status.ts'
export { type Member, type MemberOptions, openMember } from './member/open-member.ts'
export { openStore } from './member/open-store.ts'
export type { SimulatedFault } from './simulation/member-scenarios.ts'
export { type SimulateOptions, simulate } from './simulation/simulate.ts'
export type { MachineContext } from './simulation/tested-machine.ts'
export type { SimulationReport } from './simulation/world.ts'
export * from './tcp/index.ts'
