/**
 * Deterministic simulation testing for application state machines and consensus engines. See
 * `docs/reference/simulation.md` and `docs/embed.md`.
 */

export { assertDurable, type PaxosClaim, type RaftClaim } from './claims.ts'
export type { EngineContext, EngineNode, EngineReport, EngineStatus } from './engine.ts'
export { type LinkFault, MemoryNetwork, type MemoryNetworkOptions } from './memory-network.ts'
export type { SimulatedFault } from './scenarios.ts'
export { type SeedOptions, SimulationError } from './seeds.ts'
export { type SimulateOptions, simulate } from './simulate.ts'
export {
  type EngineFault,
  type PaxosEngineOptions,
  type RaftEngineOptions,
  simulateEngine,
} from './simulate-engine.ts'
export type { MachineContext } from './tested-machine.ts'
export type { SimulationReport } from './world.ts'
