/** The `Transport` interface, and a deterministic network in memory that implements it. */

export { type LinkFault, MemoryNetwork, type MemoryNetworkOptions } from './memory-network.ts'
export * from './transport.ts'
