/**
 * Runs a state machine on any Raft or Paxos engine. See `docs/replica.md`.
 * @module holdfast/replica
 */

export { PurgeRefusedError, type ReplicaMismatch, ReplicaMismatchError } from '../base/index.ts'
export {
  type IncomingSnapshot,
  type OutgoingSnapshot,
  type SnapshotInfo,
  SnapshotStore,
} from '../snapshots/index.ts'
export type { StateChecksum } from './checksums.ts'
export type { MembershipReducer, ReplicaMembership } from './control-state.ts'
export { encodeRevisionJump, minRevisionJump } from './envelope.ts'
export {
  MachineFailedError,
  MachineSnapshotError,
  MachineVersionError,
  NoQuorumError,
  NotCommittedError,
  OutcomeUnknownError,
  OverloadedError,
  ReplicaClosedError,
  ResultLostError,
} from './errors.ts'
export { idempotencyWindow } from './idempotency.ts'
export { type LeaderTask, LeaderTasks } from './leader-tasks.ts'
export type { AppendEntry } from './leadership.ts'
export {
  type ReplicaListener,
  type ReplicaOptions,
  type ReplicaRuntime,
  type ReplicaTuning,
  replicaTuningNames,
  resolveReplicaTuning,
  systemRuntime,
} from './options.ts'
export { discardCheckpoint, storedMembership } from './recovery.ts'
export { maxCommandBytes, type ProposeOptions, Replica } from './replica.ts'
export { paxosLog, type ReplicaEntry, type ReplicaLog, raftLog } from './replica-log.ts'
export * from './state-machine.ts'
