/**
 * The interface of a state machine, {@link Machine}, and the {@link Replica} that runs one on your own engine.
 *
 * This entry point is outside the promise of a stable API: any minor release may change it.
 * @module holdfast/replica
 */
export {
  type AppendEntry,
  type Awaitable,
  type CommittedCommand,
  encodeRevisionJump,
  type Machine,
  type MachineDisk,
  type MachineOwner,
  type MachineSnapshot,
  type MachineTraits,
  type MembershipReducer,
  type Position,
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
  type StateMachine,
  type StoredPosition,
} from '../state/replica/index.ts'
export type { IncomingSnapshot, OutgoingSnapshot } from '../storage/snapshots/index.ts'
