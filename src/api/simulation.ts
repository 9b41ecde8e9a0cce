/**
 * Deterministic simulation of your state machine, with {@link simulate}, or your engine, with
 * {@link simulateEngine}.
 * @module holdfast/simulation
 */
export {
  assertDurable,
  type EngineContext,
  type EngineFault,
  type EngineNode,
  type EngineReport,
  type EngineStatus,
  type LinkFault,
  type MachineContext,
  MemoryNetwork,
  type MemoryNetworkOptions,
  type PaxosClaim,
  type PaxosEngineOptions,
  type RaftClaim,
  type RaftEngineOptions,
  type SimulatedFault,
  type SimulateOptions,
  SimulationError,
  type SimulationReport,
  simulate,
  simulateEngine,
} from '../simulation/index.ts'
