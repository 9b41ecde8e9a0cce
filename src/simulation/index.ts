/**
 * Deterministic simulation testing for application state machines. See `docs/simulation.md`.
 * @module holdfast/simulation
 */

export { type LinkFault, MemoryNetwork, type MemoryNetworkOptions } from './memory-network.ts'
export type { SimulatedFault } from './scenarios.ts'
export { type SimulateOptions, SimulationError, simulate } from './simulate.ts'
export type { MachineContext } from './tested-machine.ts'
export type { SimulationReport } from './world.ts'
