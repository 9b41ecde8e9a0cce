/**
 * Computes the lowest revision at which a restored cluster may start. Revisions are fencing tokens, so the
 * new ones must exceed all that the old cluster issued after the backup, and all that an earlier restored
 * cluster issued. Neither number is known, so the floor is derived from the wall clock. It grows by one
 * million per second, which is faster than a cluster can issue revisions.
 */
import { InvalidArgumentError } from 'holdfast'

const epochMs = Date.UTC(2024, 0)
const endMs = Date.UTC(2100, 0)

/** @throws {InvalidArgumentError} If the clock is so far ahead that it would use up the tokens for good. */
export function revisionFloor(wallTimeMs: number): number {
  if (wallTimeMs >= endMs)
    throw new InvalidArgumentError(
      'clock',
      `Cannot bootstrap a cluster from this backup: the system clock is past ${new Date(endMs).toISOString()}. Correct it`,
    )
  return Math.max(Math.floor(wallTimeMs) - epochMs, 0) * 1000
}
