/** Deterministic simulation testing for application state machines. See `docs/cluster.md`. */

export { type LinkFault, MemoryNetwork, type MemoryNetworkOptions } from './memory-network.ts'
export { type SimulateOptions, SimulationError, type SimulationReport, simulate } from './simulate.ts'
