/**
 * The {@link Replica}, which runs a {@link Machine} on your own engine.
 *
 * This entry point is outside the promise of a stable API: any minor release may change it.
 * @module holdfast-cluster/replica
 */
export {
  type AppendEntry,
  type BatchMachine,
  encodeRevisionJump,
  type Machine,
  type MachineImage,
  type MachineTraits,
  type MembershipReducer,
  type OutgoingSnapshot,
  type ProposeOptions,
  paxosLog,
  Replica,
  type ReplicaEntry,
  type ReplicaListener,
  type ReplicaLog,
  type ReplicaMembership,
  type ReplicaOptions,
  type ReplicaRuntime,
  type ReplicaTuning,
  raftLog,
  type SimpleMachine,
  type StateChecksum,
} from '../replica/index.ts'
