/**
 * Named locations in the code where tests inject faults. Start with {@link failpoints}.
 * @module holdfast/failpoints
 */
export {
  type FailpointServer,
  type FailpointServerOptions,
  serveFailpoints,
} from '../../failpoints/http/index.ts'
export {
  type ArmedFailpoint,
  declareFailpoints,
  type FailpointCallback,
  type FailpointDeclaration,
  type FailpointEnvironment,
  FailpointError,
  FailpointRegistry,
  type FailpointRegistryOptions,
  type FailpointReturn,
  type FailpointSite,
  FailpointUsageError,
  failpoints,
} from '../../failpoints/index.ts'
