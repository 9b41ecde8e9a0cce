/**
 * The revision at which a restored cluster starts. Revisions are fencing tokens, so it must exceed those that the
 * old cluster issued after the backup, and those of any cluster that was restored before. Neither is known, so the
 * floor grows with the wall clock, faster than a cluster can count.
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
