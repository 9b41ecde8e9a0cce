/**
 * Deterministic simulation testing for application state machines and consensus engines. See
 * `docs/reference/simulation.md` and `docs/embed.md`.
 */

export { type SimulateOptions, simulate } from '../cluster/simulation/simulate.ts'
export type { MachineContext } from '../cluster/simulation/tested-machine.ts'
export type { SimulationReport } from '../cluster/simulation/world.ts'
export { type LinkFault, MemoryNetwork, type MemoryNetworkOptions } from '../network/memory-network.ts'
export type { EngineContext, EngineNode, EngineReport, EngineStatus } from './engine/engine.ts'
export {
  type EngineFault,
  type PaxosEngineOptions,
  type RaftEngineOptions,
  simulateEngine,
} from './engine/simulate-engine.ts'
export { assertDurable, type PaxosClaim, type RaftClaim } from './hosts/claims.ts'
export type { SimulatedFault } from './schedule/scenarios.ts'
export { type SeedOptions, SimulationError } from './schedule/seeds.ts'
