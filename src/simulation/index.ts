/** Deterministic simulation of consensus engines, and the parts from which another simulator can be built. */

export type { EngineContext, EngineNode, EngineReport, EngineStatus } from './engine/engine.ts'
export type { IgnorableRule } from './engine/engine-history.ts'
export {
  type AcceptorEngineOptions,
  type EngineOptions,
  type PaxosEngineOptions,
  type RaftEngineOptions,
  simulateEngine,
} from './engine/simulate-engine.ts'
export type { PaxosClaim, RaftClaim } from './hosts/claims.ts'
export { assertDurable, DurableStore, formatBreach } from './hosts/durable-store.ts'
export { type Environment, Host, type HostProcess, restartSteps } from './hosts/host.ts'
export { createDate } from './hosts/process-globals.ts'
export { forever, type OwnEvent, SimulatedCluster } from './hosts/simulated-cluster.ts'
export { stateOf } from './hosts/stored-state.ts'
export { epochMs, stepMs, Timeline, tickMs } from './hosts/timeline.ts'
export * from './hosts/volume.ts'
export * from './network/index.ts'
export * from './schedule/fault-schedule.ts'
export * from './schedule/generate-events.ts'
export * from './schedule/scenarios.ts'
export * from './schedule/seeds.ts'
