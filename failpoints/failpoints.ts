import { FailpointRegistry, type FailpointSite } from './registry.ts'
import { writeLineToStderr } from './stderr.ts'

/**
 * The process-wide registry, which stores use by default. Each worker thread has its own. It reads the
 * FAILPOINTS and FAILPOINTS_SEED environment variables on first use, not on import.
 *
 * @throws {FailpointUsageError} On every use, if either variable is malformed.
 */
export const failpoints: FailpointRegistry = new FailpointRegistry({ environment: process.env })

/**
 * Declares the program's own sites in {@link failpoints} and lists the armed ones on standard error.
 *
 * @throws {FailpointUsageError} If FAILPOINTS is malformed or names an undeclared site.
 */
export function startFailpoints(sites: readonly FailpointSite[] = []): void {
  failpoints.declare(sites)
  failpoints.assertNonePending()
  for (const { name, armed } of failpoints.sites())
    if (armed !== undefined) writeLineToStderr(`failpoints: armed ${name}=${armed}`)
}
