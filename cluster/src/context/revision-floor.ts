/**
 * Computes the lowest revision at which a restored cluster may start. Revisions are fencing tokens, so the
 * new ones must exceed all that the old cluster issued after the backup, and all that an earlier restored
 * cluster issued. Neither number is known, so the floor is derived from the wall clock. It grows by one
 * million per second, which is faster than a cluster can issue revisions.
 */
import { InvalidArgumentError } from 'holdfast'
import { minRevisionJump } from 'holdfast/internal'

const epochMs = Date.UTC(2024, 0)
const endMs = Date.UTC(2100, 0)
const revisionsPerMs = 1000

/**
 * @param lastRevision The last revision in the restored store.
 * @throws {InvalidArgumentError} If the clock is so far ahead that it would use up the tokens for good, or if the
 *   smallest jump would overtake the floor, so that a later restore could issue the same revisions.
 */
export function revisionFloor(wallTimeMs: number, lastRevision: number): number {
  if (wallTimeMs >= endMs)
    throw new InvalidArgumentError(
      'clock',
      `Cannot bootstrap a cluster from this backup: the system clock is past ${new Date(endMs).toISOString()}. Correct it`,
    )
  const floor = Math.max(Math.floor(wallTimeMs) - epochMs, 0) * revisionsPerMs
  const waitMs = (lastRevision + minRevisionJump - floor) / revisionsPerMs
  // A revision that is already above the floor means that a clock is or was wrong. The wait could then take years.
  if (waitMs > 0 && lastRevision < floor)
    throw new InvalidArgumentError(
      'directory',
      'Cannot bootstrap a cluster from this restored store yet: its revisions have jumped less than 17 minutes ago, ' +
        `so fencing tokens could repeat. Start the member again in ${Math.ceil(waitMs / 1000)} s`,
    )
  return floor
}
