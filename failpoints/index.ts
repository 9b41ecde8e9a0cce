/**
 * Failpoints: named locations in the code where tests can inject faults. See `docs/failpoints.md`.
 * @module holdfast/failpoints
 */

export type { FailpointCallback, FailpointReturn } from './actions.ts'
export { type BuiltInSite, builtInSites, type FailpointEffect } from './built-in-sites.ts'
export {
  FailpointDeclarationError,
  FailpointError,
  FailpointHoldError,
  FailpointRegistryError,
  FailpointSyntaxError,
  FailpointUnknownSiteError,
} from './errors.ts'
export { failpoints, startFailpoints } from './failpoints.ts'
export { createRandom, type Random } from './random.ts'
export {
  type ArmedFailpoint,
  type FailpointEnvironment,
  type FailpointEvent,
  FailpointRegistry,
  type FailpointRegistryOptions,
  type FailpointSite,
  type FailpointSiteStatus,
} from './registry.ts'
