/** The default failpoint registry, armed by the FAILPOINTS environment variable. */
import { type FailpointRegistry, failpoints, startFailpoints } from '../../../failpoints/index.ts'

let isStarted = false

/**
 * Returns `registry` if defined, and otherwise the process-wide registry, initializing it on first use.
 *
 * @throws {FailpointUnknownSiteError} If the registry was configured with a misspelled site.
 */
export function resolveFailpoints(registry: FailpointRegistry | undefined): FailpointRegistry {
  if (registry === undefined && !isStarted) {
    isStarted = true
    startFailpoints()
  }
  const resolved = registry ?? failpoints
  resolved.assertNonePending()
  return resolved
}
