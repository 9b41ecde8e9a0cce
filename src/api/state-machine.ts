/**
 * The interface between a consensus engine and its state machine: {@link StateMachine}.
 * @module holdfast/state-machine
 */
export type {
  Awaitable,
  CommittedCommand,
  MachineDisk,
  MachineOwner,
  MachineSnapshot,
  MachineTraits,
  Position,
  StateMachine,
  StoredPosition,
} from '../state/index.ts'
