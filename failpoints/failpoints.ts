import { FailpointUsageError } from './errors.ts'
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
 * Exits with code 1 if FAILPOINTS is malformed or names an undeclared site, so that a fault injection run
 * cannot silently proceed without its faults.
 */
export function startFailpoints(sites: readonly FailpointSite[] = []): void {
  try {
    failpoints.declare(sites)
    failpoints.assertNonePending()
  } catch (error) {
    if (!(error instanceof FailpointUsageError)) throw error
    writeLineToStderr(`failpoints: cannot start with FAILPOINTS: ${error.message}`)
    process.exit(1)
  }
  for (const { name, armed } of failpoints.sites())
    if (armed !== undefined) writeLineToStderr(`failpoints: armed ${name}=${armed}`)
}
