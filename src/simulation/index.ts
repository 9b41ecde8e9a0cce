/** Deterministic simulation of consensus engines, and the parts on which the cluster builds its own. */

export type { EngineContext, EngineNode, EngineReport, EngineStatus } from './engine/engine.ts'
export type { IgnorableRule } from './engine/engine-history.ts'
export {
  type EngineFault,
  type EngineOptions,
  type PaxosEngineOptions,
  type RaftEngineOptions,
  simulateEngine,
} from './engine/simulate-engine.ts'
export {
  assertDurable,
  DurableStore,
  formatBreach,
  type PaxosClaim,
  type RaftClaim,
  stateOf,
} from './hosts/claims.ts'
export { type Environment, Host, type HostProcess, restartSteps } from './hosts/host.ts'
export { createDate } from './hosts/process-globals.ts'
export { forever, type OwnEvent, SimulatedCluster } from './hosts/simulated-cluster.ts'
export { epochMs, stepMs, Timeline, tickMs, wrongClockMs } from './hosts/timeline.ts'
export { storeDirectory, Volume } from './hosts/volume.ts'
export {
  type ClientRequest,
  type FaultSchedule,
  formatRequest,
  memberCrashSites,
  type OperatorAction,
} from './schedule/fault-schedule.ts'
export { generateSchedule } from './schedule/generate-schedule.ts'
export type { SimulatedFault } from './schedule/scenarios.ts'
export { faultScenarios } from './schedule/scenarios.ts'
export {
  addReport,
  checkSeedOptions,
  minimize,
  type ScheduleViolation,
  type SeedOptions,
  SimulationError,
  seedOptionNames,
} from './schedule/seeds.ts'
