/**
 * Failpoints: named locations in the code where tests can inject faults. See `docs/failpoints.md`.
 */

export type { FailpointCallback, FailpointReturn } from './actions.ts'
export {
  type BuiltInSite,
  builtInSites,
  paxosAtomicWriteName,
  paxosOperationNames,
  raftOperations,
} from './built-in-sites.ts'
export { cannotHoldError, FailpointError, FailpointUsageError } from './errors.ts'
export { createRandom, SeededRandom } from './random.ts'
export {
  type ArmedFailpoint,
  type FailpointEnvironment,
  FailpointRegistry,
  type FailpointRegistryOptions,
  type FailpointSite,
  failpoints,
} from './registry.ts'
