/**
 * Deterministic simulation of your consensus engine. Start with {@link simulateEngine}.
 * @module holdfast/simulation
 */

export {
  assertDurable,
  type EngineContext,
  type EngineFault,
  type EngineNode,
  type EngineOptions,
  type EngineReport,
  type EngineStatus,
  type IgnorableRule,
  type IncomingSnapshot,
  type LinkFault,
  MemoryNetwork,
  type MemoryNetworkOptions,
  type PaxosClaim,
  type PaxosEngineOptions,
  type PeerAddress,
  type RaftClaim,
  type RaftEngineOptions,
  type SeedOptions,
  SimulationError,
  simulateEngine,
  type Transport,
  type TransportMember,
  type TransportReceiver,
} from '../simulation/index.ts'
