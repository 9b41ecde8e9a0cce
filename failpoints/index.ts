/**
 * Failpoints: named locations in the code where tests can inject faults. See `docs/failpoints.md`.
 */

export type { FailpointCallback, FailpointReturn } from './actions.ts'
export {
  type BuiltInSite,
  builtInSites,
  failpointEffects,
  paxosAtomicWriteName,
  paxosOperationNames,
  raftOperations,
  site as describeSite,
} from './built-in-sites.ts'
export { errnoValues, isErrnoName } from './errno.ts'
export { cannotHoldError, FailpointError, FailpointUsageError } from './errors.ts'
export { createRandom, SeededRandom } from './random.ts'
export {
  type ArmedFailpoint,
  declareFailpoints,
  type FailpointDeclaration,
  type FailpointEnvironment,
  FailpointRegistry,
  type FailpointRegistryOptions,
  type FailpointSite,
  failpoints,
} from './registry.ts'
