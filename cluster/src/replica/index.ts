/** Runs a state machine on any Raft or Paxos engine. See `cluster/docs/replica.md`. */

export type { StateChecksum } from './checksums.ts'
export { decodeCompaction, replicaCompactionKey } from './compactor.ts'

export {
  type ControlRecord,
  controlRecordKey,
  decodeControlRecord,
  type MembershipReducer,
  type ReplicaMembership,
} from './control-state.ts'
export { decodeEnvelope, encodeRevisionJump } from './envelope.ts'
export {
  MachineFailedError,
  MachineSnapshotError,
  MachineVersionError,
  NoQuorumError,
  NotCommittedError,
  OutcomeUnknownError,
  ResultLostError,
} from './errors.ts'
export { replicaSites } from './failpoint-sites.ts'
export { idempotencyWindow } from './idempotency.ts'
export { type LeaderTask, LeaderTasks } from './leader-tasks.ts'
export type { AppendEntry } from './leadership.ts'
export * from './machine.ts'
export { pinIfPossible } from './machine-output.ts'
export {
  type ReplicaListener,
  type ReplicaOptions,
  type ReplicaRuntime,
  type ReplicaTuning,
  replicaTuningNames,
  resolveReplicaTuning,
  systemRuntime,
} from './options.ts'
export { discardControlRecord, replayControlState, replicaStoreIdKey, storedMembership } from './recovery.ts'
export { maxCommandBytes, type ProposeOptions, Replica } from './replica.ts'
export { paxosLog, type ReplicaEntry, type ReplicaLog, raftLog } from './replica-log.ts'
export * from './snapshot-transfer.ts'
