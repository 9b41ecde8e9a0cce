/**
 * The interface of a state machine, {@link Machine}, and the {@link Replica} that runs one on your own engine.
 *
 * This entry point is outside the promise of a stable API: any minor release may change it.
 * @module holdfast/replica
 */
export {
  type CommittedCommand,
  encodeRevisionJump,
  type Machine,
  type MachineDisk,
  type MachineSnapshot,
  type Position,
  type ProposeOptions,
  paxosLog,
  Replica,
  type ReplicaListener,
  type ReplicaLog,
  type ReplicaOptions,
  raftLog,
  type SimpleMachine,
  type StateMachine,
} from '../replica/index.ts'
export type { IncomingSnapshot, OutgoingSnapshot } from '../snapshots/index.ts'
