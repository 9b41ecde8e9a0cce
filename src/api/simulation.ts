/**
 * Deterministic simulation of your consensus engine. Start with {@link simulateEngine}.
 *
 * **Unstable:** any release may change this entry point.
 * @module holdfast/simulation
 */

export {
  type AcceptorEngineOptions,
  assertDurable,
  type EngineContext,
  type EngineFault,
  type EngineNode,
  type EngineOptions,
  type EngineReport,
  type EngineStatus,
  type IgnorableRule,
  type PaxosClaim,
  type PaxosEngineOptions,
  type RaftClaim,
  type RaftEngineOptions,
  type SeedOptions,
  SimulationError,
  simulateEngine,
} from '../simulation/index.ts'
