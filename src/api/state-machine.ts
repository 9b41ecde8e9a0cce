/**
 * The interface between a consensus engine and its state machine, {@link StateMachine}, and the
 * {@link Applier} that runs one on a Raft or Paxos log.
 * @module holdfast/state-machine
 */
export {
  type AppliedCommand,
  Applier,
  type ApplierCompactOptions,
  type ApplierOptions,
  type Awaitable,
  type CommittedCommand,
  type EncodedCommand,
  type EncodeOptions,
  type MachineDisk,
  type MachineOwner,
  type MachineSnapshot,
  type OpenedApplier,
  type OpenedPaxosApplier,
  type PaxosApplier,
  type Position,
  type StateMachine,
  type StoredPosition,
} from '../state/index.ts'
